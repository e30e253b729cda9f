import assert from 'node:assert/strict';
import { accessible, base, visit, write } from './browser.js';

const histogram = (buckets, inNoBucket = 0) => ({
  count: String(buckets.reduce((sum, b) => sum + b[2], inNoBucket)),
  sum: '1',
  buckets: buckets.map(([low, high, count]) => [low === -high ? 3 : 0, ...[low, high, count].map((v) => String(v).replace(/^Infinity/, '+Inf').replace('-Infinity', '-Inf'))]),
});

/** exponential spreads observations evenly over the buckets of a schema from 1 up to 2^doublings. */
function exponential(schema, doublings, perDoubling) {
  const n = 2 ** schema;
  return Array.from({ length: n * doublings }, (_, i) => [2 ** (i / n), 2 ** ((i + 1) / n), perDoubling / n]);
}

/** graph opens a graph whose series are given as functions from the fraction of the time range to a histogram. */
async function graph(page, series, params = '') {
  await page.unrouteAll();
  await page.route('**/api/v1/query_range', (route) => {
    const { start, end, step } = route.request().postDataJSON();
    const steps = Math.floor((end - start) / step);
    const result = series.map((at, n) => ({
      metric: { n: String(n) },
      histograms: Array.from({ length: steps + 1 }, (_, i) => [Number(start) + i * step, at(i / steps)]),
    }));
    return route.fulfill({ json: { status: 'success', data: { resultType: 'matrix', result } } });
  });
  await page.goto(`${base}query?g0.expr=x&g0.tab=graph${params}`);
}

/** opacities returns a column of the plot's pixels from the top, at a fraction of its width. */
async function opacities(page, fraction) {
  const column = await page.waitForFunction((f) => {
    const [canvas, area] = [document.querySelector('.plot canvas'), document.querySelector('.plot .u-over')];
    if (!area?.clientHeight) return undefined;
    const { data } = canvas.getContext('2d').getImageData(area.offsetLeft + Math.floor(f * area.clientWidth), area.offsetTop, 1, area.clientHeight);
    return [...data].filter((_, i) => i % 4 === 3);
  }, fraction);
  return column.jsonValue();
}

async function tipAt(page, x, y) {
  const area = page.locator('.plot .u-over');
  const { width, height } = await area.boundingBox();
  await area.hover({ position: { x: x * width, y: y * height } });
  return page.locator('.tip');
}

visit('open-ended buckets have rows', 'query', async (page) => {
  const usual = [[-Infinity, 0.005, 30], [0.005, 0.1, 50], [0.1, 0.5, 20]];
  await graph(page, [(at) => histogram(at > 0.5 ? [...usual, [10, Infinity, 900]] : usual)]);
  await page.getByRole('img', { name: 'Histogram heatmap from ≤ 0.005 to > 10' }).waitFor();
  const [before, during] = [await opacities(page, 0.25), await opacities(page, 0.75)];
  assert.deepEqual([before[3], during[3]], [0, 255]);
  assert.ok(before.at(-3) > 0, 'the first bucket is drawn');
  await (await tipAt(page, 0.75, 0.02)).getByText('Bucket 10.0 to +Inf').waitFor();
  await accessible(page);
});

visit('negative values, zeros and infinite observations have their place', 'query', async (page) => {
  for (const threshold of [0, 2 ** -128]) {
    await graph(page, [() => histogram([[-4, -2, 1], [-2, -1, 1], [-threshold, threshold, 7], [1, 2, 1], [2, 4, 1]])]);
    await page.getByRole('img', { name: 'Histogram heatmap from -4 to 4' }).waitFor();
    await (await tipAt(page, 0.5, 0.5)).getByText('Zero bucket').waitFor();
    await (await tipAt(page, 0.5, 0.7)).getByText('Bucket -2.00 to -1.00').waitFor();
  }
  await graph(page, [() => histogram([[1, 2, 1], [Number.MAX_VALUE, Infinity, 1]])]);
  await (await tipAt(page, 0.5, 0.3)).getByText('Bucket 1.00 to 2.00').waitFor();
  for (const [only, label] of [[[0, 0, 5], '0'], [[-Infinity, Infinity, 5], 'All']]) {
    await graph(page, [() => histogram([only])]);
    await page.getByRole('img', { name: `Histogram heatmap from ${label} to ${label}` }).waitFor();
    assert.equal((await opacities(page, 0.5))[100], 255);
  }
});

visit('the rows of infinite observations are labelled as such', 'query', async (page) => {
  await graph(page, [() => histogram([[-Infinity, -Number.MAX_VALUE, 1], [1, 2, 1], [Number.MAX_VALUE, Infinity, 1]])]);
  await page.getByRole('img', { name: 'Histogram heatmap from -Inf to +Inf' }).waitFor();
});

visit('a bucket without a height is drawn', 'query', async (page) => {
  await graph(page, [() => histogram([[1e-5, 1000, 1], [1000, 1000.0000000000001, 1], [1000.0000000000001, 7000, 1]])]);
  assert.equal((await opacities(page, 0.5)).filter((o) => o === 255).length, 1);
});

visit('what cannot be drawn is reported', 'query', async (page) => {
  await graph(page, [() => histogram([[1, 2, 3]], 1)]);
  await page.getByText('25% of the observations are not drawn').waitFor();
  await graph(page, [() => histogram([[1, 2, -3]])]);
  await page.getByText(/Not drawn: \d+ buckets with a negative/).waitFor();
  await graph(page, [() => histogram([])]);
  await page.getByText('The histograms have no observations').waitFor();
});

visit('colour does not depend on the resolution, or on how observations are divided among series', 'query', async (page) => {
  await graph(page, [
    (at) => histogram(exponential(at < 0.33 ? 8 : 0, 4, at < 0.66 ? 20 : 10)),
    (at) => histogram(at < 0.66 ? [] : exponential(3, 4, 10)),
  ]);
  await page.getByText('The heatmap shows the sum of 2 series.').waitFor();
  for (const fraction of [0.2, 0.5, 0.8]) assert.deepEqual([...new Set((await opacities(page, fraction)).slice(1, -1))], [255]);
  await (await tipAt(page, 0.8, 0.1)).getByText('20', { exact: true }).waitFor();
});

visit('a large heatmap is drawn', 'query', async (page) => {
  const wide = histogram(exponential(4, 10, 16));
  await graph(page, [() => wide], '&g0.range_input=6h&g0.step_input=15');
  assert.equal((await opacities(page, 0.5))[100], 255);
});

visit('a component that fails shows its error in place, until the next result', 'query', async (page) => {
  await graph(page, [() => null]);
  await page.getByRole('alert').getByText('This part of the page could not be displayed').waitFor();
  await page.getByRole('navigation', { name: 'Main' }).waitFor();
  await page.unrouteAll();
  await write(page, 'memory_used_bytes');
  await page.getByRole('img', { name: 'Graph of 4 series' }).waitFor();

  await page.addInitScript(() => {
    CanvasRenderingContext2D.prototype.createImageData = () => { throw new TypeError('out of memory'); };
  });
  await graph(page, [() => histogram([[1, 2, 3]])]);
  await page.getByRole('alert').getByText('could not be displayed: out of memory').waitFor();
}, { allowed: ['TypeError'] });

visit('a recorded rate that has ended is drawn without another rate', 'explore?metric=job:latency_seconds:rate1m', async (page) => {
  await page.getByText('sum(avg_over_time(job:latency_seconds:rate1m[5m]))', { exact: true }).waitFor();
  await page.getByRole('img', { name: 'Histogram heatmap' }).waitFor();
  await page.getByText('is not a counter').waitFor({ state: 'hidden' });
});

visit('a recorded rate shows an incident that is shorter than a step', 'explore?metric=job:latency_seconds:rate1m&range=604800', async (page) => {
  await page.getByRole('img', { name: /^Histogram heatmap from .* to (8|16)$/ }).waitFor();
});
