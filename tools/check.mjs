// npm run check: checks the format, the lint rules, the layers and the types. Prettier needs as long as the other
// checks together and uses one core, so it runs beside them.
import { runStep } from './run-step.mjs';

const results = await Promise.all([
  runStep('check: the format', 'npm run --silent format:check'),
  runStep('check: the lint rules, the layers and the types', 'npm run --silent lint && npm run --silent typecheck'),
]);
if (results.every(({ isSuccess }) => isSuccess)) console.error('check: passed');
else process.exit(1);
