/** If a page of the site shows the playground in a frame, fits the frame to its content and follows the colours. */
export function fitIntoFrame(): void {
  const frame = frameElement as HTMLElement | null;
  if (frame === null) return;
  const root = document.documentElement;
  new ResizeObserver(() => (frame.style.height = `${Math.ceil(root.getBoundingClientRect().height)}px`)).observe(root);

  const site = frame.ownerDocument.documentElement;
  const followColours = (): void => {
    root.style.colorScheme = site.classList.contains('dark') ? 'dark' : 'light';
  };
  new MutationObserver(followColours).observe(site, { attributeFilter: ['class'] });
  followColours();
}
