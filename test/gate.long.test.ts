/** Tests how `.ci/run` installs the programs that the tests need. Small scripts stand in for apt-get and npm. */

import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from './support/directories.ts';
import { requireLinux } from './support/requirements.ts';

const REAL_PROGRAMS = 'bash env dirname rm mkdir touch cat sort head tail tee timeout grep';
const FAKE_PROGRAMS = {
  id: 'echo 1001',
  sudo: 'shift; exec "$@"',
  systemctl: '',
  npm: '',
  node: '',
  // Like the real one, this installs nothing if one of the packages is unknown.
  'apt-get': '[[ " $* " != *" $UNKNOWN "* ]] && echo "$*" >>installed',
};
const PACKAGES = ['chromium', 'firefox-esr', 'etcd-server', 'gcc', 'libc6-dev', 'golang-go'];

test.for(PACKAGES)('a system that lacks the package %s gets all the others', requireLinux(), (unknown) => {
  const clone = temporaryDirectory();
  const tools = join(clone, 'tools');
  cpSync(new URL('../.ci', import.meta.url), join(clone, '.ci'), { recursive: true });
  mkdirSync(tools);

  const realPaths = execFileSync('bash', ['-c', `type -P ${REAL_PROGRAMS}`], { encoding: 'utf8' });
  for (const path of realPaths.trim().split('\n')) symlinkSync(path, join(tools, basename(path)));
  for (const [name, script] of Object.entries(FAKE_PROGRAMS)) {
    writeFileSync(join(tools, name), `#!/usr/bin/env bash\n${script}\n`, { mode: 0o755 });
  }

  const env = { PATH: tools, UNKNOWN: unknown };
  const { stdout } = spawnSync(join(clone, '.ci/run'), ['long', '1/4'], { env, encoding: 'utf8' });
  const installed = readFileSync(join(clone, 'installed'), 'utf8').split(/\s/);
  expect(PACKAGES.filter((name) => !installed.includes(name))).toEqual([unknown]);
  expect(stdout).toContain(`--- installing ${unknown} failed`);
});
