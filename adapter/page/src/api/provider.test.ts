// The sign-out URLs of providers that cannot run locally. test/sso.js signs out of a real Keycloak.
import { expect, test, vi } from 'vitest';
import { endSessionURL } from './provider';

test('signing out uses the parameters that the provider supports', () => {
  const ui = 'https://metrics.example.org/store/';
  vi.stubGlobal('location', { href: `${ui}query` });
  const params = (issuer: string) => {
    const provider = { name: 'Company', scopes: [], issuer, clientId: 'ui', endSessionEndpoint: 'https://login.example.org/logout' };
    const url = endSessionURL(provider, 'id');
    return Object.fromEntries(new URL(url!).searchParams);
  };
  expect(params('https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_pool')).toEqual({ client_id: 'ui', logout_uri: ui });
  expect(params('https://login.example.org/realms/company')).toEqual({ client_id: 'ui', id_token_hint: 'id', post_logout_redirect_uri: ui });
});
