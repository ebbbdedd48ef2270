/** The header shows the navigation, how this cluster differs from the paper, and whether the safety properties hold. */

import type { ReactNode } from 'react';
import { EXTENSIONS } from '../../../sim/virtual/api.ts';
import { ESSAY_FRAGMENT } from '../../lessons/essay.ts';
import { FREE_PLAY_NAME } from '../../lessons/lesson-names.ts';
import { LEVELS } from '../../lessons/levels.ts';
import { describeRule } from '../../lessons/rules.ts';
import { getEssayPlace } from '../common/essay-address.ts';
import { Icon } from '../common/glyphs.tsx';
import { getLecturePlace } from '../common/lecture-address.ts';
import { wrapText } from '../common/prose.tsx';
import { toggleTheme } from '../common/theme.ts';
import type { PanelProps } from './dialogs.tsx';

export function Header({ scene, shownViolation: violation, onDialogChange }: PanelProps): ReactNode {
  const levelNumber = LEVELS.findIndex(({ name }) => name === scene.name) + 1;
  const { mutantName, extensions = EXTENSIONS } = scene.lesson;
  const showSafety = (): void => onDialogChange('safety');
  const disabledRule = mutantName === undefined ? undefined : describeRule(mutantName);
  const badge = scene.badge ?? (disabledRule && `Rule off: ${disabledRule.name}`);
  const citation = disabledRule !== undefined && violation === undefined ? ` (${disabledRule.section})` : '';
  const otherExtensions = extensions.filter((name) => badge !== `Rule on: ${name}`);
  const safetyStatus = violation === undefined ? 'All 5 safety properties hold' : `${violation.property} violated`;

  return (
    <header>
      <Navigation current={scene.kind} levelNumber={levelNumber} onShowLevels={() => onDialogChange('levels')} />
      <div className="differences">
        <small>{wrapText('Simulated')}</small>
        {badge !== undefined && (
          <button className="verdict off" onClick={showSafety}>
            {wrapText(badge + citation)}
          </button>
        )}
        {otherExtensions.length > 0 && (
          <button className="verdict off" onClick={showSafety}>
            {wrapText(`On: ${otherExtensions.join(', ')}`)}
          </button>
        )}
      </div>
      <button className={`verdict ${violation ? 'bad' : 'good'}`} aria-label={safetyStatus} onClick={showSafety}>
        <Icon name={violation ? 'cross' : 'check'} />
        <span className="wide-only">{wrapText(safetyStatus)}</span>
      </button>
      <button className="quiet" aria-label="Glossary and keys" onClick={() => onDialogChange('glossary')}>
        ?
      </button>
      <ThemeButton />
    </header>
  );
}

/** The logo, and the links to the three parts of the page. `levelNumber` is 0 unless a built-in level is open. */
export function Navigation(props: { current: string; levelNumber?: number; onShowLevels: () => void }): ReactNode {
  const { current, levelNumber = 0, onShowLevels } = props;
  const getClassName = (part: string): string => `button quiet ${part === current ? 'current' : ''}`;
  const lecturePlace = getLecturePlace();
  const essayPlace = current === 'essay' ? ESSAY_FRAGMENT : getEssayPlace();
  return (
    <>
      <Brand caption="simulated in your browser" />
      <nav aria-label="Main">
        {lecturePlace === undefined ? (
          <a className={getClassName('essay')} href={`#${essayPlace}`}>
            Essay
          </a>
        ) : (
          <a className="button primary" href={`#${lecturePlace}`}>
            Back to the lecture
          </a>
        )}
        <button className={getClassName('level')} aria-haspopup="dialog" onClick={onShowLevels}>
          {wrapText(levelNumber === 0 ? 'Levels' : `Level ${levelNumber}`)}
          {levelNumber > 0 && <span className="muted wide-only">{`of ${LEVELS.length}`}</span>}
          <Icon name="down" />
        </button>
        <a className={getClassName('free')} href={`#${FREE_PLAY_NAME}`}>
          Free play
        </a>
      </nav>
    </>
  );
}

/** The logo, which links to the start page. */
export function Brand({ caption }: { readonly caption: string }): ReactNode {
  return (
    <a className="brand" href={`#${ESSAY_FRAGMENT}`}>
      <svg className="logo" viewBox="-10 -10 20 20" role="img" aria-label="Start page">
        {[0, 1, 2, 3, 4].map((i) => (
          <circle key={i} cy={-6.8} r={i === 0 ? 3.2 : 2.5} transform={`rotate(${i * 72})`} />
        ))}
      </svg>
      <span className="wide-only" translate="no">
        Oxide-KV
      </span>
      <small className="wide-only">{caption}</small>
    </a>
  );
}

/** Switches between the light and the dark theme. */
export function ThemeButton(): ReactNode {
  return (
    <button className="quiet" aria-label="Switch theme" title="Switch theme" onClick={toggleTheme}>
      <Icon name="theme" />
    </button>
  );
}
