/** Tests that `reset` undoes every command of the test server. */
import { describe, test } from 'vitest';
import { TEST_SERVER_COMMANDS } from '../../../src/sim/script/commands.ts';
import { useTestServer, expectResetUndoes, COMMON_FAULTS } from './faulty-server.ts';

useTestServer();

/**
 * Some example commands from the help need a certain state, or more nodes than this cluster has. This maps each of them
 * to a script that the test runs instead.
 */
const SCRIPT_BY_EXAMPLE: Readonly<Record<string, string>> = {
  'thaw n1': 'freeze n1\nthaw n1',
  'timeout n1': 'transfer n2\ntimeout n1',
  'partition n1 n2 | n3 n4 n5': 'partition n1 | n2 | n3',
  'promote n1': 'add learner\npromote n4',
  'hold votes from n1': 'hold',
  'drop next': 'hold\nrun 1s\ndrop next',
  'deliver next': 'hold\nrun 1s\ndeliver next',
  'duplicate append n1>n2': 'hold\nrun 1s\nduplicate next',
  'expire x': 'expire 7',
  'restart all': 'crash n1\nrestart all',
};
const EXAMPLE_SCRIPTS = TEST_SERVER_COMMANDS.map(({ syntax }) => SCRIPT_BY_EXAMPLE[syntax] ?? syntax).filter(
  (command) => !command.startsWith('expect ') && !['compact 42', 'disconnect watches'].includes(command),
);

describe('reset', () => {
  test.each([
    ...EXAMPLE_SCRIPTS.filter((script) => !COMMON_FAULTS.includes(script)),
    'crash n1\ncrash n2\nfreeze n3',
    'disk n1 full\ndisk n2 full\ndisk n3 failing\nload 100\nrun 1s',
    'isolate leader\nload 100\nrun 1s',
    'wipe n1\nwipe n2',
    'wipe n1\nwipe n2\nwipe n3',
    'remove n1\nremove n2\ncrash n3',
  ])('undoes %j', expectResetUndoes);
});
