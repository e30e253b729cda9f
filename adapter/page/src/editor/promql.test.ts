import { LanguageType, promQLLanguage } from '@prometheus-io/codemirror-promql';
import { expect, test } from 'vitest';

const parse = (expr: string) => promQLLanguage(LanguageType.PromQL).parser.configure({ strict: true }).parse(expr);

test.each(['integral(up[5m])', 'a bitand b', 'sum by (service.name) (http.server.requests{url.scheme="https"})'])('the grammar accepts %s', (expr) => {
  expect(() => parse(expr)).not.toThrow();
});

test('the grammar rejects a syntax error', () => {
  expect(() => parse('a b')).toThrow();
});
