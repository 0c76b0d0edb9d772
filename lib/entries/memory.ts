export { MemoryBackend } from '../backends/memory/memory.backend.js';
