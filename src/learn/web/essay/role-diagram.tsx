/** The three roles of a server, and the events that change its role, as in Figure 4 of the paper. */

import type { ReactNode } from 'react';
import { UNTRANSLATED } from '../common/glyphs.tsx';

const ROLES = [
  { role: 'follower', x: 1 },
  { role: 'candidate', x: 136 },
  { role: 'leader', x: 271 },
];

/** `path` is the arrow, and `x` and `y` are the middle of the first line of its label. */
const TRANSITIONS = [
  { path: 'M44 16V48', x: 44, y: 7, lines: ['(re)starts'] },
  { path: 'M89 65H134', x: 110, y: 30, lines: ['election', 'timeout'] },
  { path: 'M166 50C158 8 202 8 194 48', x: 180, y: 7, lines: ['timeout: a new election'] },
  { path: 'M224 65H269', x: 248, y: 30, lines: ['votes of a', 'majority'] },
  {
    path: 'M180 80V88Q180 96 172 96H66Q58 96 58 88V82',
    x: 140,
    y: 106,
    lines: ['hears from the leader of its term,', 'or sees a higher term'],
  },
  { path: 'M316 80V124Q316 132 308 132H30Q22 132 22 124V82', x: 170, y: 142, lines: ['sees a higher term'] },
];

const DESCRIPTION =
  'A server starts as a follower. After an election timeout it becomes a candidate, and after each further one it starts a new election. ' +
  'Votes of a majority make a candidate the leader. A candidate that hears from the leader of its term becomes a follower, ' +
  'and so does a candidate or leader that sees a higher term.';

export function RoleDiagram(): ReactNode {
  return (
    <svg className="role-diagram" viewBox="0 0 360 150" role="img" aria-label={DESCRIPTION} {...UNTRANSLATED}>
      <marker id="role-arrow" viewBox="0 0 8 8" refX={7} refY={4} markerWidth={6} markerHeight={6} orient="auto">
        <polygon points="0,0 8,4 0,8" />
      </marker>
      {TRANSITIONS.map(({ path, x, y, lines }) => (
        <g key={path}>
          <path d={path} markerEnd="url(#role-arrow)" />
          {lines.map((line, i) => (
            <text key={line} x={x} y={y + 13 * i}>
              {line}
            </text>
          ))}
        </g>
      ))}
      {ROLES.map(({ role, x }) => (
        <g key={role} data-role={role} transform={`translate(${x} 50)`}>
          <rect width={88} height={30} rx={15} />
          <text x={44} y={15}>
            {role}
          </text>
        </g>
      ))}
    </svg>
  );
}
