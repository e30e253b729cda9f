// TestPageDuringOutages in adapter/e2e runs this file: once with a healthy cluster, and once for each dependency that it stops.
import assert from 'node:assert/strict';
import { base, visit, write } from './browser.js';

const { PAGE_QUERY_NODE: queryNode, PAGE_OPERATOR: operator, PAGE_UNAVAILABLE: unavailable } = process.env;
const options = { ignoreHTTPSErrors: true, allowed: unavailable ? ['401', '503'] : ['401'] };

async function signIn(page) {
  await page.getByLabel('Token').fill(operator);
  await page.keyboard.press('Enter');
  await page.getByRole('button', { name: 'Tenant: default' }).waitFor();
}

visit(`a replica shows its status${unavailable && ` without the ${unavailable}`}`, 'status', async (page) => {
  await signIn(page);
  await page.getByText('CPU cores').waitFor();
  await page.getByRole('region', { name: 'Backup' }).getByText('Backup lag').waitFor();
  if (unavailable) {
    await page.getByRole('alert').getByText(`The ${unavailable} is unavailable.`).first().waitFor();
  } else {
    await page.getByRole('region', { name: 'Iceberg' }).getByText('Oldest snapshot').waitFor();
    await page.getByRole('region', { name: 'Shards' }).getByText('shard-0-replica-2').waitFor();
    await page.getByRole('region', { name: 'Nodes' }).getByText('query-node').waitFor();
  }

  // Every section shows its content or names the cause. None may stay blank, or break.
  for (const [section, content] of [['Queries', 'Top queries'], ['Cardinality', 'Labels with the most values'], ['Compaction', 'Files by level'], ['Configuration', 'Active configuration']]) {
    await page.getByRole('button', { name: section, exact: true }).click();
    await page.getByRole('button', { name: section, exact: true, pressed: true }).waitFor();
    const main = page.getByRole('main');
    const shown = main.getByRole('heading', { name: content });
    await (unavailable ? shown.or(main.getByRole('alert').filter({ hasText: /catalog|database|bucket|object store/ })) : shown).first().waitFor();
    assert.equal(await main.getByText('could not be displayed').count(), 0, section);
  }
}, { ...options, node: base });

visit(`a query node serves graphs, SQL and alerts${unavailable && ` without the ${unavailable}`}`, 'explore?metric=probe', async (page) => {
  await signIn(page);
  await page.getByRole('img', { name: /^Graph of/ }).waitFor();
  await page.getByRole('link', { name: 'PromQL', exact: true }).click();
  await write(page, 'count by (via) (probe)');
  await page.getByRole('img', { name: 'Graph of 3 series' }).waitFor();
  await page.getByRole('link', { name: 'SQL', exact: true }).click();
  await page.getByRole('textbox', { name: 'SQL statement' }).waitFor();
  await write(page, 'SELECT DISTINCT via FROM probe');
  await page.getByText(/^3 rows/).waitFor();
  await page.getByRole('link', { name: 'Alerts' }).click();
  await page.getByRole('button', { name: /^Alerting rules \([1-9]/ }).waitFor();
}, { ...options, node: queryNode });
