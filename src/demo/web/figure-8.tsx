/** The logs at each step of Figure 8, side by side as in the paper. */
import type { ReactNode } from 'react';
import type { FigureStep } from '../lessons/figure-8.ts';
import { chooseBadge } from './cluster.tsx';
import { Icon } from './glyphs.tsx';
import { Cell } from './logs.tsx';
import { formatText } from './prose.tsx';

/** The figure shows the first three indexes, even if the student has written more entries. */
const INDEXES = [1, 2, 3];

export function FigureSteps({ steps }: { readonly steps: readonly FigureStep[] }): ReactNode {
  const indexes = INDEXES.filter((index) =>
    steps.some(({ servers }) => servers.some(({ log }) => log.length >= index)),
  );
  return (
    <section className="figure-steps" aria-label="The logs at each step of Figure 8">
      {steps.map(({ letter, caption, servers, overwritten }) => (
        <figure key={letter}>
          <figcaption>{formatText(`**(${letter})** ${caption}`)}</figcaption>
          <table className="logs rows-smallest">
            <thead>
              <tr>
                {['index', ...indexes].map((label) => (
                  <th key={label}>{label}</th>
                ))}
              </tr>
            </thead>
            <tbody>
              {servers.map((server) => {
                const badge = chooseBadge(server);
                const overwrittenIndex = overwritten?.serverIds.includes(server.id) === true ? overwritten.index : 0;
                return (
                  <tr key={server.id} className={`is-${server.status}`}>
                    <th scope="row">
                      {`n${server.id}`}
                      {badge !== undefined && <Icon name={badge} />}
                    </th>
                    {indexes.map((index) => (
                      <td key={index} className={index === overwrittenIndex ? 'overwritten' : ''}>
                        <Cell
                          server={server}
                          column={{ first: index, last: index, isCollapsed: false }}
                          removedEntries={[]}
                          incomingEntries={[]}
                        />
                      </td>
                    ))}
                  </tr>
                );
              })}
            </tbody>
          </table>
        </figure>
      ))}
    </section>
  );
}
