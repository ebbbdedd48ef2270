/** Implements `npm run sim:gate`, which runs a quarter of these seeds of each profile, or all with the argument `deep`. */
import { spawnSync } from 'node:child_process';

const SEED_COUNTS = {
  core: 400,
  full: 40,
  membership: 40,
  disk: 20,
  lease: 20,
  damage: 20,
  'paper-core': 100,
  paper: 20,
  steady: 10,
};

for (const [profile, count] of Object.entries(SEED_COUNTS)) {
  const lastSeed = process.argv[2] === 'deep' ? count : Math.ceil(count / 4);
  const args = ['bin/oxide-kv.mjs', 'sim', '--profile', profile, '--seeds', `1..${lastSeed}`];
  const { status } = spawnSync(process.execPath, args, { stdio: 'inherit' });
  if (status !== 0) process.exit(status ?? 1);
}
