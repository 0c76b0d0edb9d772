import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { afterAll, beforeAll, expect } from '@jest/globals';
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core';
import { requireProgram } from '../../../tools/requirements.mjs';

const AXE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

/** A page of a browser, with the errors and warnings of its console. Tests expect none. */
export interface OpenPage {
  readonly page: Page;
  readonly consoleProblems: readonly string[];
  close(): Promise<void>;
}

/** Starts one browser for the tests of a file. */
export function useBrowser(): {
  /** @param prepare Runs before the page is loaded. */
  open(url: string, options?: BrowserContextOptions, prepare?: (page: Page) => Promise<unknown>): Promise<OpenPage>;
} {
  let browser: Browser;
  beforeAll(async () => {
    // Chromium does not start as root with its sandbox.
    browser = await chromium.launch({ executablePath: requireProgram('chromium'), args: ['--no-sandbox'] });
  });
  afterAll(() => browser?.close());
  return {
    async open(url, options, prepare) {
      const context = await browser.newContext({ viewport: { width: 1360, height: 860 }, ...options });
      const page = await context.newPage();
      // Ends a test that hangs, and not one that shares a busy machine with other pages.
      page.setDefaultTimeout(100_000);
      const consoleProblems: string[] = [];
      page.on('console', (message) => {
        if (['error', 'warning'].includes(message.type())) consoleProblems.push(message.text());
      });
      page.on('pageerror', (error) => consoleProblems.push(error.message));
      await prepare?.(page);
      await page.goto(url);
      return { page, consoleProblems, close: () => context.close() };
    },
  };
}

interface Violation {
  readonly id: string;
  readonly impact: string;
  readonly nodes: readonly { readonly html: string; readonly failureSummary: string }[];
}

/**
 * Expects no violation that axe rates as serious or critical. `evaluate` loads axe, because the content security policy
 * of the page blocks other scripts.
 */
export async function expectAccessible(page: Page): Promise<void> {
  if (!(await page.evaluate("'axe' in globalThis"))) await page.evaluate(AXE);
  const violations = await page.evaluate(async () => {
    const { axe } = globalThis as unknown as { axe: { run(options: object): Promise<{ violations: Violation[] }> } };
    return (await axe.run({ resultTypes: ['violations'] })).violations;
  });
  const grave = violations.filter(({ impact }) => impact === 'serious' || impact === 'critical');
  expect(grave.map(({ id, nodes }) => [id, nodes.map((node) => node.failureSummary + node.html)])).toEqual([]);
}
