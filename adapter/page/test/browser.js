// What all tests of the page share: one browser, and pages that may not complain.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import axe from 'axe-core';
import { chromium } from 'playwright-core';

/** The address of a running node with the data of adapter/e2e/pagedata_test.go. */
export const base = process.env.PAGE_URL;

/** What somebody has called a metric and a label value; see there. */
export const hostile = process.env.PAGE_HOSTILE;

let browser;
before(async () => {
  // As a user would have it, but without calls to the browser's maker.
  const args = ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--no-first-run'];
  browser = await chromium.launch({ executablePath: process.env.PAGE_BROWSER, args });
});
after(() => browser.close());

/**
 * visit runs a test on a page that it opens. The test fails if the browser reports
 * an error: an exception, or anything that the Content-Security-Policy refuses.
 * Answers that the test expects to fail are given as allowed, the address of another node as node.
 */
export function visit(name, path, run, { allowed = [], node = base, ...options } = {}) {
  test(name, { timeout: 240_000 }, async () => {
    const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, timezoneId: 'Europe/Berlin', ...options });
    const complaints = [];
    const page = await context.newPage();
    page.on('pageerror', (e) => complaints.push(String(e)));
    page.on('console', (m) => m.type() === 'error' && complaints.push(m.text()));
    page.setDefaultTimeout(90_000);
    try {
      await page.goto(node + path);
      await run(page);
    } catch (e) {
      const shown = await page.locator('body').innerText();
      throw new Error(`${e.message}\n${page.url()} shows:\n${shown.slice(0, 2000)}\nThe browser said: ${complaints.join('\n')}`, { cause: e });
    } finally {
      await context.close();
    }
    assert.deepEqual(complaints.filter((c) => !allowed.some((a) => c.includes(a))), []);
  });
}

/** accessible wants that axe finds nothing serious on the page as it is. */
export async function accessible(page) {
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate(() => window.axe.run());
  const serious = violations.filter((v) => ['serious', 'critical'].includes(v.impact));
  const found = serious.map((v) => `${v.id}: ${v.nodes.map((n) => `${n.html} ${n.failureSummary}`).join('\n')}`);
  assert.equal(found.join('\n'), '');
}

/** type presses one key after the other, at a person's pace, and then pauses as a person does. That gives completion time to open. */
export async function type(page, text) {
  await page.keyboard.type(text, { delay: 80 });
  await page.waitForTimeout(300);
}

/** fill replaces the text of a field or an editor by typing. */
export async function fill(field, text) {
  await field.click();
  await field.press('ControlOrMeta+A');
  await field.press('Backspace');
  await type(field.page(), text);
}

export const editor = (page, index = 0) => page.locator('.cm-content').nth(index);

export const textOf = (content) => content.evaluate((e) => [...e.querySelectorAll('.cm-line:not(:has(.cm-placeholder))')].map((line) => line.textContent).join('\n'));

/** write types an expression or a statement into the first editor, and runs it by keyboard. */
export async function write(page, text) {
  await fill(editor(page), text);
  await page.keyboard.press((await editor(page).getAttribute('aria-label')) === 'SQL statement' ? 'ControlOrMeta+Enter' : 'Enter');
  assert.equal(await textOf(editor(page)), text);
}

/** holdKey presses a key with its modifiers, and lets it repeat. */
export async function holdKey(page, ...keys) {
  for (const key of keys) await page.keyboard.down(key);
  for (let i = 0; i < 10; i++) await page.keyboard.down(keys.at(-1));
  for (const key of keys.toReversed()) await page.keyboard.up(key);
}

/** typeInDialog types what a confirmation asks for, into the field that has the focus, and holds Enter. */
export async function typeInDialog(page, text) {
  await page.getByRole('dialog').waitFor();
  await type(page, text);
  await holdKey(page, 'Enter');
}

/** complete takes a name that the editor offers. It ignores a click while it still looks for more names. */
export async function complete(page, name) {
  const offered = page.locator('.cm-tooltip-autocomplete').getByText(name, { exact: true });
  for (let taken = false; !taken; ) {
    await offered.click();
    taken = await offered.waitFor({ state: 'hidden', timeout: 2000 }).then(() => true, () => false);
  }
}

/** fitsWidth fails if the page scrolls sideways. */
export async function fitsWidth(page, what = 'the page') {
  const excess = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
  assert.ok(excess <= 0, `${what} is ${excess} pixels wider than the screen`);
}
