// TestTotalsInEveryTopology in adapter/e2e runs this file. Each store got 600 series, with samples a minute apart.
import assert from 'node:assert/strict';
import { visit } from './browser.js';

let unflushedOnOneNode;

for (const store of JSON.parse(process.env.PAGE_TOPOLOGIES)) {
  visit(`the totals are right with ${store.Name}`, 'status?show=senders', async (page) => {
    const open = async (section, time) => {
      await page.clock.setFixedTime(time);
      await page.getByRole('button', { name: section, exact: true }).click();
    };
    const figure = (card) => page.getByRole('link', { name: card }).locator('strong').filter({ hasText: /\d/ }).innerText();

    await open('Node', store.Unflushed);
    const unflushed = parseFloat(await figure(/^Storage size .* KiB unflushed; no Parquet files yet/));
    unflushedOnOneNode ??= unflushed;
    assert.ok(Math.abs(unflushed / unflushedOnOneNode - 1) < 0.25, `${unflushed} KiB are unflushed, but ${unflushedOnOneNode} KiB on one node`);

    await open('Cardinality', store.Latest);
    await page.getByRole('button', { name: 'Active series 600 600 600 600' }).waitFor();

    await open('Node', store.Latest);
    assert.equal(await figure('Active series'), '600');
    assert.equal(await figure('Samples ingested'), '10/s');
    assert.equal(await figure(/^Storage size .* in Parquet/), `${Number((store.FileBytes / 1024).toPrecision(3))} KiB`);
    if (store.Nodes > 1) {
      await page.getByText(`Total of ${store.Nodes} monitored nodes`).waitFor();
      await page.getByText('Whole store').waitFor();
    } else {
      const body = `herringbone_ready{job="herringbone",instance="another-store"} 1 ${Date.parse(store.Latest)}\n`;
      assert.equal((await fetch(`${store.URL}api/v1/import/prometheus`, { method: 'POST', body })).status, 204);
      await page.reload();
      await page.getByText('has 2 targets, but this store has 1 node').waitFor();
    }
  }, { node: store.URL });
}
