// Runs oidc-provider on 127.0.0.1:9000. Usage: node provider.mjs MODULES PEOPLE
//
// The directory PEOPLE has a file for each person, which lists the person's groups. Any password works.
// By the provider's defaults, the groups are only at the UserInfo endpoint, and a refresh token
// needs a prompt for consent.
import { existsSync, readFileSync } from 'node:fs';

const [modules, people] = process.argv.slice(2);
const { default: Provider } = await import(`${modules}/oidc-provider/lib/index.js`);

new Provider('http://127.0.0.1:9000', {
  clients: [{
    client_id: 'swarmr',
    client_secret: 'canary-client-secret',
    grant_types: ['authorization_code', 'refresh_token'],
    redirect_uris: ['http://127.0.0.1:2374/page/login/callback'],
  }],
  claims: { openid: ['sub'], email: ['email', 'email_verified'], groups: ['groups'] },
  pkce: { required: () => true },
  rotateRefreshToken: true,
  ttl: { AccessToken: 30 },
  findAccount(_, sub) {
    const file = `${people}/${sub}`;
    if (!existsSync(file)) return undefined;
    const groups = readFileSync(file, 'utf8').trim().split(' ');
    return { accountId: sub, claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true, groups }) };
  },
}).listen(9000, '127.0.0.1');
