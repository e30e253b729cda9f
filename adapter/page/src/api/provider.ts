// The requests to an OpenID Connect provider. The browser is a public client: it has no secret, and the node is not involved.
import * as oauth from 'oauth4webapi';

/** Provider is an entry of /api/v1/status/sign_in. It has no endpoints until the node has reached it. */
export interface Provider {
  name: string;
  issuer: string;
  clientId: string;
  scopes: string[];
  authorizationEndpoint?: string;
  tokenEndpoint?: string;
  endSessionEndpoint?: string;
}

/** Attempt has the random values that tie the provider's response to the tab that started the sign-in. */
export interface Attempt {
  provider: Provider;
  state: string;
  nonce: string;
  verifier: string;
}

/** Token is a bearer token and its lifetime in seconds. */
export interface Token {
  value: string;
  lifetime: number;
}

/** Tokens is a response of the token endpoint. Only a renewal can lack the ID token and its subject. */
export interface Tokens {
  access: Token;
  id?: Token;
  subject?: string;
  refreshToken?: string;
}

/** ProviderError is a failed request to the provider. rejected means that a retry cannot succeed. */
export class ProviderError extends Error {
  constructor(
    message: string,
    readonly rejected = false,
  ) {
    super(message);
  }
}

const timeout = 30_000;

/** Used if the provider does not say how long a renewed access token lasts. */
const defaultLifetime = 300;

/** Every view is one path segment below the root, whatever the prefix. */
const redirectURI = () => new URL('.', location.href).href;

// The node verifies signatures and expiry, so the browser accepts any asymmetric algorithm and tolerates a wrong clock.
const algorithms = ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'ES256', 'ES384', 'ES512', 'EdDSA'];
const server = (p: Provider): oauth.AuthorizationServer => ({ issuer: p.issuer, token_endpoint: p.tokenEndpoint, id_token_signing_alg_values_supported: algorithms });
const client = (p: Provider): oauth.Client => ({ client_id: p.clientId, [oauth.clockTolerance]: 86_400 });

function requestOptions(p: Provider): oauth.TokenEndpointRequestOptions {
  // A browser reports a missing CORS header in the same way as a network error.
  const unreachable = () => Promise.reject(new ProviderError(`Cannot reach ${p.name} at ${p.issuer}. It is down, or does not allow requests from the web origin ${location.origin}.`));
  return {
    [oauth.allowInsecureRequests]: p.issuer.startsWith('http:'), // The node allows that only on loopback.
    [oauth.customFetch]: (url, init) => fetch(url, init).catch(unreachable),
    signal: AbortSignal.timeout(timeout),
  };
}

function withParams(endpoint: string, params: Record<string, string>): string {
  const url = new URL(endpoint);
  for (const [name, value] of Object.entries(params)) url.searchParams.set(name, value);
  return url.href;
}

function explain(p: Provider, e: unknown): ProviderError {
  if (e instanceof ProviderError) return e;
  if (e instanceof oauth.AuthorizationResponseError || e instanceof oauth.ResponseBodyError) {
    const rateLimited = e instanceof oauth.ResponseBodyError && e.status === 429;
    const detail = e.error_description ? `${e.error_description} (${e.error})` : e.error;
    return new ProviderError(`${p.name} returned an error: ${detail}`, !rateLimited);
  }
  return new ProviderError(`${p.name} returned an invalid response: ${(e as Error).message}`);
}

function tokensOf(response: oauth.TokenEndpointResponse): Tokens {
  const claims = oauth.getValidatedIdTokenClaims(response);
  const id = claims && { value: response.id_token!, lifetime: claims.exp - claims.iat };
  const access = { value: response.access_token, lifetime: response.expires_in ?? id?.lifetime ?? defaultLifetime };
  return { access, id, subject: claims && `${claims.iss} ${claims.sub}`, refreshToken: response.refresh_token };
}

/** authorize returns a new attempt, and the URL of the provider's sign-in page for it. */
export async function authorize(provider: Provider): Promise<{ attempt: Attempt; url: string }> {
  const { name, issuer, authorizationEndpoint } = provider;
  if (!authorizationEndpoint) throw new ProviderError(`The server cannot reach ${name} at ${issuer}. Try again later.`);
  try {
    // Without this check, the user would end up on the browser's error page.
    await fetch(`${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`, { cache: 'no-store', signal: AbortSignal.timeout(timeout) });
  } catch {
    throw new ProviderError(`Cannot reach ${name} at ${issuer}. It is down, or does not allow requests from the web origin ${location.origin}.`);
  }
  const attempt = { provider, state: oauth.generateRandomState(), nonce: oauth.generateRandomNonce(), verifier: oauth.generateRandomCodeVerifier() };
  const url = withParams(authorizationEndpoint, {
    response_type: 'code',
    client_id: provider.clientId,
    redirect_uri: redirectURI(),
    scope: [...new Set(['openid', ...provider.scopes])].join(' '),
    state: attempt.state,
    nonce: attempt.nonce,
    code_challenge: await oauth.calculatePKCECodeChallenge(attempt.verifier),
    code_challenge_method: 'S256',
  });
  return { attempt, url };
}

/** redeem checks the parameters that the provider returned to the redirect URI, and exchanges their code for tokens. */
export async function redeem({ provider: p, state, nonce, verifier }: Attempt, returned: URLSearchParams): Promise<Tokens> {
  try {
    const params = oauth.validateAuthResponse(server(p), client(p), returned, state);
    const response = await oauth.authorizationCodeGrantRequest(server(p), client(p), oauth.None(), params, redirectURI(), verifier, requestOptions(p));
    return tokensOf(await oauth.processAuthorizationCodeResponse(server(p), client(p), response, { expectedNonce: nonce, requireIdToken: true }));
  } catch (e) {
    throw explain(p, e);
  }
}

export async function refresh(p: Provider, refreshToken: string): Promise<Tokens> {
  try {
    const response = await oauth.refreshTokenGrantRequest(server(p), client(p), oauth.None(), refreshToken, requestOptions(p));
    return tokensOf(await oauth.processRefreshTokenResponse(server(p), client(p), response));
  } catch (e) {
    throw explain(p, e);
  }
}

const isCognito = (p: Provider) => /\bcognito-idp\.[\w-]+\.amazonaws\./.test(new URL(p.issuer).hostname);

/** endSessionURL returns the page that ends the user's session at the provider, if it has one. */
export function endSessionURL(p: Provider, idToken: string): string | undefined {
  if (!p.endSessionEndpoint) return undefined;
  // Cognito's endpoint has its own parameters instead of the standard ones.
  if (isCognito(p)) return withParams(p.endSessionEndpoint, { client_id: p.clientId, logout_uri: redirectURI() });
  return withParams(p.endSessionEndpoint, { client_id: p.clientId, id_token_hint: idToken, post_logout_redirect_uri: redirectURI() });
}
