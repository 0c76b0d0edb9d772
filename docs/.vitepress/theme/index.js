// The theme of VitePress with the fonts of the reader's system.
import theme from 'vitepress/theme-without-fonts';
// oxlint-disable-next-line import/no-unassigned-import -- Vite adds the styles to the site.
import './style.css';
// oxlint-disable-next-line import/no-unassigned-import -- As above.
import './first-page.css';

export default theme;
