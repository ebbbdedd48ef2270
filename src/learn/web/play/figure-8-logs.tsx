/** The logs at each step of Figure 8, side by side as in the paper. */

import type { ReactNode } from 'react';
import type { FigureStep } from '../../lessons/figure-8.ts';
import { formatText } from '../common/prose.tsx';
import { Heading, Row } from '../pictures/logs.tsx';

/** Draws the steps. Like the figure, it shows at most three indexes, even if the student has written more entries. */
export function FigureSteps({ steps }: { readonly steps: readonly FigureStep[] }): ReactNode {
  const columns = [1, 2, 3]
    .filter((index) => steps.some(({ servers }) => servers.some(({ log }) => log.length >= index)))
    .map((index) => ({ first: index, last: index, isCollapsed: false }));
  const rowProps = { columns, leader: undefined, hasStateMachines: false, isSelected: false, removedEntries: [] };

  return (
    <section className="figure-steps" aria-label="The logs at each step of Figure 8">
      {steps.map(({ letter, caption, servers, overwritingEntries }) => (
        <figure key={letter}>
          <figcaption>{formatText(`**(${letter})** ${caption}`)}</figcaption>
          <table className="logs rows-smallest" translate="no">
            <Heading {...rowProps} />
            <tbody>
              {servers.map((each) => (
                <Row
                  key={each.id}
                  {...rowProps}
                  server={each}
                  incomingEntries={overwritingEntries?.get(each.id) ?? []}
                />
              ))}
            </tbody>
          </table>
        </figure>
      ))}
    </section>
  );
}
