// An issuer on the port in the first argument. Each resource `urn:NAME` gets tokens for the audience NAME.
import { generateKeyPairSync } from 'node:crypto';
import Provider from 'oidc-provider';

const port = Number(process.argv[2]);
const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
const client = (name) => ({
  client_id: name,
  client_secret: 'secret',
  token_endpoint_auth_method: 'client_secret_post',
  grant_types: ['client_credentials'],
  response_types: [],
});
const getResourceServerInfo = (_, resource) => ({
  audience: resource.slice('urn:'.length),
  scope: '',
  accessTokenFormat: 'jwt',
});

const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: ['ann', 'bob'].map(client),
  jwks: { keys: [privateKey.export({ format: 'jwk' })] },
  features: {
    clientCredentials: { enabled: true },
    devInteractions: { enabled: false },
    resourceIndicators: { getResourceServerInfo },
  },
});
provider.listen(port, '127.0.0.1');
