export function installFromCondaForge(name: string, version: string): string;
export function createCondaEnvironment(folder: string, name: string, version: string): void;
