// The sign-out URLs of providers that cannot run locally. sso.js signs out of a real Keycloak.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import * as oauth from 'oauth4webapi';
import ts from 'typescript';

test('signing out uses the parameters that the provider supports', () => {
  const source = readFileSync(new URL('../src/api/provider.ts', import.meta.url), 'utf8');
  const ui = 'https://metrics.example.org/store/';
  const exports = {};
  runInNewContext(ts.transpile(source, { module: 'commonjs', target: 'es2022' }), { exports, require: () => oauth, URL, location: { href: `${ui}query` } });
  const params = (issuer) => {
    const url = exports.endSessionURL({ issuer, clientId: 'ui', endSessionEndpoint: 'https://login.example.org/logout' }, 'id');
    return Object.fromEntries(new URL(url).searchParams);
  };
  assert.deepEqual(params('https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_pool'), { client_id: 'ui', logout_uri: ui });
  assert.deepEqual(params('https://login.example.org/realms/company'), { client_id: 'ui', id_token_hint: 'id', post_logout_redirect_uri: ui });
});
