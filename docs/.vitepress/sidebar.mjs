import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { siteLink } from './links.mjs';

/** The pages that docs/README.md cannot list, because it is published in the package and they are not. */
const CONTRIBUTING = `
## Contributing

- [Contributing](../CONTRIBUTING.md)
- [Architecture](architecture.md)
- [Running and writing tests](contributing/tests.md)
- [Conventions](contributing/conventions.md)
- [Adding a backend](contributing/adding-a-backend.md)
- [Design decisions](adr/README.md)
`;

/** Returns the sidebar: the headings of docs/README.md, and the first link of each item of its lists. */
export function readSidebar() {
  const text = readFileSync(join(import.meta.dirname, '../README.md'), 'utf8') + CONTRIBUTING;
  const [, ...groups] = text.split('\n## ');
  const lists = groups.filter((group) => group.includes('\n- ['));
  return lists.map((group) => ({
    text: group.split('\n')[0],
    items: Array.from(group.matchAll(/^- \[(.+?)\]\((.+?)\)/gm), ([, title, link]) => ({
      text: title,
      link: siteLink('pages.md', link),
    })),
  }));
}
