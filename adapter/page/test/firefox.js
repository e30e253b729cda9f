// TestPageInFirefox in adapter/e2e runs this file. Playwright needs a patched Firefox, so this uses Puppeteer.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import puppeteer from 'puppeteer-core';

const base = process.env.PAGE_URL;
const complaints = [];
let browser;
let page;

before(async () => {
  const body = ['a', 'b', 'c'].flatMap((host) => [120, 60].map((ago) => `cpu{host="${host}"} 2.5 ${Date.now() - ago * 1000}\n`)).join('');
  assert.ok((await fetch(`${base}api/v1/import/prometheus`, { method: 'POST', body })).ok);
  browser = await puppeteer.launch({ browser: 'firefox', executablePath: process.env.PAGE_BROWSER, timeout: 180_000, defaultViewport: { width: 1280, height: 800 } });
  page = await browser.newPage();
  page.setDefaultTimeout(90_000);
  page.on('pageerror', (e) => complaints.push(String(e)));
});
after(async () => {
  await browser.close();
  assert.deepEqual(complaints, []);
});

const shows = (text) => page.waitForFunction((t) => document.body.innerText.includes(t), {}, text);

/** type presses one key after the other, and pauses so that completion opens. */
async function type(text) {
  await page.keyboard.type(text, { delay: 80 });
  await new Promise((resolve) => setTimeout(resolve, 300));
}

async function edit(view, text) {
  await page.goto(base + view);
  await (await page.waitForSelector('.editor >>> .cm-content')).click();
  await type(text);
}

const hosts = async () => (await (await fetch(`${base}api/v1/series?match[]=cpu`)).json()).data.map((s) => s.host).sort();

test('Explore draws a metric', async () => {
  await page.goto(`${base}explore?metric=cpu`);
  await page.waitForSelector('[aria-label="Graph of 3 series"] canvas');
});

test('Enter runs a PromQL query as it was typed', async () => {
  await edit('query', 'sum(cpu)');
  await page.keyboard.press('Enter');
  await shows('7.5');
  assert.equal(new URL(page.url()).searchParams.get('g0.expr'), 'sum(cpu)');
});

test('SQL deletes through the dialog', async () => {
  await edit('sql', "DELETE FROM cpu WHERE host != 'c'");
  await page.keyboard.down('Control');
  await page.keyboard.press('Enter');
  await page.keyboard.up('Control');
  await shows('Delete 2 series');
  assert.deepEqual(await hosts(), ['a', 'b', 'c']);
  await type('2');
  await page.keyboard.press('Enter');
  await shows('Samples deleted.');
  assert.deepEqual(await hosts(), ['c']);
});

test('the status page shows the node', async () => {
  await page.goto(`${base}status`);
  await shows('CPU cores');
});
