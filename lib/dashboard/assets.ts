import { readdirSync, readFileSync } from 'node:fs';

const FOLDER = new URL('./public/', import.meta.url);

/**
 * The source of the page: the text of each file by its name. The build replaces this module with one that contains the
 * texts (rollup.config.mjs), so that an application can be bundled into one file.
 */
export const PAGE_SOURCE: Readonly<Record<string, string>> = Object.fromEntries(
  readdirSync(FOLDER).map((name) => [name, readFileSync(new URL(name, FOLDER), 'utf8')]),
);
