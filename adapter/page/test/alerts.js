import assert from 'node:assert/strict';
import { accessible, base, visit } from './browser.js';

const group = `name: browser
interval: 1s
rules:
  - { alert: Always, expr: vector(1), labels: { severity: page }, annotations: { summary: '<b>text</b>' } }
  - { alert: Later, expr: vector(2), for: 1h }
  - { alert: Broken, expr: 'vector(1) + on () (label_replace(vector(1), "a", "1", "", "") or label_replace(vector(1), "a", "2", "", ""))' }
`;

visit('alerts show their state, labels and errors, and link to the query', 'alerts', async (page) => {
  await page.getByText('There are no rules').waitFor();
  const created = await fetch(`${base}config/v1/rules/ui`, { method: 'POST', body: group, headers: { 'Content-Type': 'application/yaml' } });
  assert.equal(created.status, 202, await created.text());
  try {
    const always = page.getByRole('region', { name: 'Always', exact: true });
    await always.getByRole('row', { name: /firing.*severity="page".*summary: <b>text<\/b>/ }).waitFor({ timeout: 45_000 });
    await page.getByRole('region', { name: 'Later', exact: true }).getByRole('row', { name: /pending/ }).waitFor();
    await page.getByRole('region', { name: 'Broken', exact: true }).getByText(/duplicate series/).waitFor();
    await accessible(page);
    await page.getByRole('button', { name: 'Firing' }).click();
    await page.getByRole('region', { name: 'Later', exact: true }).waitFor({ state: 'hidden' });
    await always.getByRole('link', { name: 'vector(1)' }).click();
    await page.getByRole('img', { name: 'Graph of 1 series' }).waitFor();
  } finally {
    await (await fetch(`${base}config/v1/rules/ui`, { method: 'DELETE' })).text();
  }
});
