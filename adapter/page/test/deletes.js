import assert from 'node:assert/strict';
import { accessible, base, editor, fill, fitsWidth, holdKey, type, visit, write } from './browser.js';
import { api, hold, lose, numbered, record, resend, store, stored } from './network.js';

const form = 'status?show=deletes';
const dialog = (page) => page.getByRole('dialog');
const deleted = (page) => page.getByText(/Samples deleted. Delete request ID: \w+/);

async function preview(page, selector) {
  await fill(page.getByLabel('Selector'), selector);
  await page.keyboard.press('Enter');
}

/** confirm types the count into the field that has the focus. */
async function confirm(page, count) {
  await dialog(page).getByRole('button', { name: `Delete ${count} series` }).waitFor();
  await type(page, String(count));
  await holdKey(page, 'Enter');
}

const requestsFor = async (metric) => (await api(`${base}api/v1/admin/deletes`)).filter((r) => r.matchers.includes(metric)).length;

visit('an edit discards a late preview, and a double click deletes once', form, async (page) => {
  await store([...numbered(2, (i) => `d1{j="a",i="${i}"}`), ...numbered(40, (i) => `d1{j="b",i="${i}"}`)]);
  const late = await hold(page, /api\/v1\/series/);
  await preview(page, 'd1{j="a"}');
  await late.executed;
  await fill(page.getByLabel('Selector'), 'd1{j="b"}');
  await late.release();
  assert.equal(await dialog(page).count(), 0);

  await preview(page, 'd1{j="a"}');
  await dialog(page).waitFor();
  await type(page, '2');
  await page.keyboard.press('Escape');
  await page.getByRole('button', { name: 'Find series' }).dblclick();
  await dialog(page).waitFor();
  assert.equal(await stored('d1'), 42);

  const slow = await hold(page, /delete_series/);
  await fill(dialog(page).getByRole('textbox'), '2');
  await dialog(page).getByRole('button', { name: 'Delete 2 series' }).dblclick();
  await slow.executed;
  await slow.release();
  await deleted(page).waitFor();
  assert.deepEqual([await stored('d1{j="a"}'), await stored('d1{j="b"}'), await requestsFor('d1')], [0, 40, 1]);
});

visit('the range is fixed by the preview, whatever happens to the zone', form, async (page) => {
  const local = (ago) => new Date(Date.now() - ago * 1000).toLocaleString('sv', { timeZone: 'Asia/Tokyo' }).slice(0, 16);
  await store([['d2', 1, 3 * 3600], ['d2', 2, 60]]);
  for (const [start, end, message] of [['2026-02-30', '', 'Invalid time'], ['2026-02-02', '2026-02-01', 'The start time is after the end time']]) {
    await page.getByLabel('Start time').fill(start);
    await page.getByLabel('End time').fill(end);
    await preview(page, 'd2');
    await page.getByRole('alert').getByText(message).waitFor();
  }
  const end = local(3600);
  await page.getByLabel('Start time').fill('');
  await fill(page.getByLabel('End time'), end);
  const late = await hold(page, /api\/v1\/series/);
  await page.keyboard.press('Enter');
  await late.executed;
  await page.getByRole('button', { name: 'Local time' }).click();
  await late.release();
  await dialog(page).getByText(`${new Date(`${end}+09:00`).toISOString().slice(0, 19).replace('T', ' ')} UTC`).waitFor();
  await accessible(page);
  await fitsWidth(page);
  assert.ok(await dialog(page).evaluate((e) => e.scrollWidth <= e.clientWidth));
  await confirm(page, 1);
  await deleted(page).waitFor();
  assert.equal(await stored('d2'), 1);
}, { timezoneId: 'Asia/Tokyo', viewport: { width: 375, height: 700 } });

visit('series that arrive after the preview are not deleted', form, async (page) => {
  await store([['d3{i="a"}', 1, 900], ['d3{i="b"}', 1, 900]]);
  await preview(page, 'd3');
  await dialog(page).waitFor();
  await store(numbered(30, (i) => `d3{i="${i}"}`));
  await confirm(page, 2);
  await dialog(page).getByRole('button', { name: 'Delete 32 series' }).waitFor();
  assert.equal(await stored('d3'), 32);
  await page.getByRole('button', { name: 'End the range 5 minutes ago' }).click();
  await confirm(page, 2);
  await deleted(page).waitFor();
  assert.equal(await stored('d3'), 30);
}, { allowed: ['409'] });

visit('a refused preview or delete names its cause, and what to do', form, async (page) => {
  const refuse = (url, status, error) => page.route(url, (route) => route.fulfill({ status, json: { status: 'error', error } }), { times: 1 });
  await store([['d6']]);
  await refuse('**/api/v1/series', 422, 'too many series (limits.series_per_query)');
  await preview(page, 'd6');
  await page.getByRole('alert').waitFor();
  assert.match(await page.getByRole('alert').innerText(), /limits.series_per_query.*admin\/tsdb\/delete_series/);

  await refuse('**/delete_series', 409, 'nothing was deleted, because the count for max_series may be incomplete');
  await preview(page, '{__name__="d6"}');
  await confirm(page, 1);
  const conflict = dialog(page).getByRole('alert').getByText('may be incomplete');
  assert.doesNotMatch(await conflict.innerText(), /have changed/);
}, { allowed: ['409', '422'] });

visit('the dialog shows a rejected range, and the form accepts the one that the server names', form, async (page) => {
  await store([['d7', 1, 7200], ['d7', 2, 60]]);
  const works = new Date(Math.floor(Date.now() / 1000 - 3600) * 1000 - 1).toISOString();
  const error = `the range cuts a downsampled interval; end it at ${works}`;
  await page.route('**/delete_series', (route) => route.fulfill({ status: 400, json: { status: 'error', error } }), { times: 1 });
  await preview(page, 'd7');
  await confirm(page, 1);
  await dialog(page).getByText(error).waitFor();
  await page.keyboard.press('Escape');
  await fill(page.getByLabel('End time'), works);
  assert.ok(await page.getByText(error).isVisible());
  const sent = record(page, /delete_series/);
  await page.keyboard.press('Enter');
  await confirm(page, 1);
  await deleted(page).waitFor();
  assert.deepEqual([await stored('d7'), /end=(\S+?)&/.exec(sent[0])[1]], [1, (Date.parse(works) / 1000).toFixed(3)]);
}, { allowed: ['400'] });

visit('a resent delete cannot exceed its count, and a lost response is not retried', form, async (page) => {
  await store(numbered(2, (i) => `d4{old="${i}"}`));
  await resend(page, /delete_series/, () => store(numbered(3, (i) => `d4{new="${i}"}`)));
  await preview(page, 'd4');
  await confirm(page, 2);
  await dialog(page).getByRole('button', { name: 'Delete 3 series' }).waitFor();
  assert.equal(await stored('d4'), 3);

  const sent = record(page, /delete_series/);
  await lose(page, /delete_series/);
  await confirm(page, 3);
  await page.getByText('The outcome is unknown').waitFor();
  await page.getByRole('region', { name: 'Delete requests' }).getByText('"d4"').nth(1).waitFor();
  await page.getByText('Cannot connect').waitFor({ state: 'detached' });
  assert.deepEqual([await stored('d4'), sent.length, await dialog(page).count()], [0, 1, 0]);
}, { allowed: ['409', 'ERR_CONNECTION_RESET'] });

visit('SQL deletes only through the dialog', 'sql', async (page) => {
  await store(numbered(3, (i) => `d5{i="${i}"}`));
  const others = record(page, /api\/v1\/sql(?!\/read)/);
  await fill(editor(page), "DELETE FROM d5 WHERE i != '0'");
  await holdKey(page, 'Control', 'Enter');
  await dialog(page).getByText('{__name__="d5", i!="", i!="0"}').waitFor();
  await page.keyboard.press('Escape');
  await page.getByText('Nothing was deleted.').waitFor();
  await page.reload();
  await page.getByText('Press Run to preview').waitFor();
  assert.deepEqual([await stored('d5'), await dialog(page).count()], [3, 0]);

  await editor(page).press('ControlOrMeta+Enter');
  await confirm(page, 2);
  await deleted(page).waitFor();
  await store([['d5{i="1"}', 1, 30]]);
  await page.getByRole('button', { name: 'Local time' }).click();
  const reloaded = page.waitForResponse(/api\/v1\/labels/);
  await lose(page, /active_queries/);
  await reloaded;
  await deleted(page).waitFor();
  await page.goBack();
  await page.getByText('Try an example').waitFor();
  await page.goForward();
  await page.getByText('Press Run to preview').waitFor();
  assert.deepEqual([await stored('d5'), await requestsFor('d5'), others], [2, 1, []]);

  await write(page, "SELECT 'DELETE FROM' AS a");
  await page.getByRole('cell', { name: 'DELETE FROM' }).waitFor();
}, { allowed: ['400 (Bad Request)', 'ERR_CONNECTION_RESET'] });
