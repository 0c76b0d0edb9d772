// The configuration of "npm run test:compat", which checks other versions of Node.js, packages and servers.
import { defineConfig, NIGHTLY_LIMITS } from './support/jest/define-config.mjs';

export default defineConfig({
  limits: NIGHTLY_LIMITS,
  projects: [
    { name: 'docs', folder: 'compat/docs', phase: 'cpu' },
    { name: 'orms', folder: 'compat/orms', phase: 'cpu' },
    { name: 'packages', folder: 'compat/packages', phase: 'cpu' },
    { name: 'servers', folder: 'compat/servers', phase: 'real-time' },
    { name: 'serial', folder: 'compat/serial', phase: 'serial' },
  ],
});
