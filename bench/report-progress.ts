/** Prints the step that starts now, with the time since the start of the run. */
export function reportProgress(step: string): void {
  console.error(`bench: ${process.uptime().toFixed(0).padStart(3)} s  ${step}`);
}
