import assert from 'node:assert/strict';
import { accessible, base, visit } from './browser.js';

const group = `name: browser
interval: 1s
rules:
  - { alert: Always, expr: vector(1), labels: { severity: page }, annotations: { summary: '<b>text</b>', url: 'https://example.com/runbook' } }
  - alert: Many
    expr: '${Array.from({ length: 12 }, (_, i) => `label_replace(vector(1), "instance", "${'long-name-'.repeat(8)}${i}", "", "")`).join(' or ')}'
    labels: { severity: page, host: '{{ $labels.instance }}' }
  - { alert: Later, expr: vector(2), for: 1h }
  - { alert: Broken, expr: 'vector(1) + on () (label_replace(vector(1), "a", "1", "", "") or label_replace(vector(1), "a", "2", "", ""))' }
`;

visit('alerts show their state, labels and errors, and link to the query', 'alerts', async (page) => {
  await page.getByText('There are no rules').waitFor();
  const created = await fetch(`${base}config/v1/rules/ui`, { method: 'POST', body: group, headers: { 'Content-Type': 'application/yaml' } });
  assert.equal(created.status, 202, await created.text());
  try {
    const always = page.getByRole('region', { name: 'Always', exact: true });
    await always.getByRole('listitem').filter({ hasText: /firing.*summary: <b>text<\/b>/ }).waitFor();
    await page.getByRole('region', { name: 'Later', exact: true }).getByRole('listitem').filter({ hasText: /pending/ }).waitFor();
    await page.getByRole('region', { name: 'Broken', exact: true }).getByText(/duplicate series/).waitFor();
    await page.getByRole('region', { name: 'Broken', exact: true }).getByText('failing', { exact: true }).waitFor();
    await page.getByRole('link', { name: '1 rule failed' }).waitFor();
    await page.getByRole('button', { name: 'Firing (2)' }).waitFor();
    await always.getByRole('link', { name: 'https://example.com/runbook' }).waitFor();
    await accessible(page);

    await page.setViewportSize({ width: 390, height: 800 });
    const many = page.getByRole('region', { name: 'Many', exact: true });
    await page.getByRole('searchbox', { name: 'Search rules' }).fill('name-9'); // This alert is sorted last.
    await many.getByRole('listitem').first().filter({ hasText: 'name-9' }).waitFor();
    await page.getByRole('searchbox', { name: 'Search rules' }).fill('');
    await many.getByRole('button', { name: 'Show more (2 alerts hidden)' }).click();
    const labels = many.getByRole('listitem').locator('code');
    await labels.nth(11).waitFor();
    assert.match(await labels.first().innerText(), /^\{host="[^"]+", instance="[^"]+"\}$/);
    assert.ok(await labels.first().evaluate((e) => e.scrollWidth <= e.clientWidth && e.getBoundingClientRect().right <= innerWidth), 'the labels are cut off');

    await page.getByRole('button', { name: 'Firing' }).click();
    await page.getByRole('region', { name: 'Later', exact: true }).waitFor({ state: 'hidden' });
    await always.getByRole('link', { name: 'vector(1)' }).click();
    await page.getByRole('img', { name: 'Graph of 1 series' }).waitFor();
  } finally {
    await (await fetch(`${base}config/v1/rules/ui`, { method: 'DELETE' })).text();
  }
});
