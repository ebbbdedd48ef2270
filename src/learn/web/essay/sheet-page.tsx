/** The sheet to take home: the rules on one printed page, and exam questions with their answers on another. */
import { type ReactNode, useState } from 'react';
import { at } from '../../../lib/assert.ts';
import { ESSAY } from '../../lessons/essay.ts';
import { EXAM_QUESTIONS } from '../../lessons/exam.ts';
import { LESSONS_BY_NAME } from '../../lessons/lesson-names.ts';
import { GUARANTEES, RPC_SUMMARIES, RULE_GROUPS, SHEET_NAME, type SheetRule } from '../../lessons/sheet.ts';
import { useClassroom } from '../common/classroom-client.tsx';
import { Dialog, LevelList } from '../common/dialogs.tsx';
import { Navigation, ThemeButton } from '../common/header.tsx';
import { recordProgress } from '../common/progress.ts';
import { formatText, PaperReference, Paragraphs } from '../common/prose.tsx';
import { RoleDiagram } from './role-diagram.tsx';

const LESSON_NAMES = [...LESSONS_BY_NAME.keys()];

/**
 * The sheet by itself. The rules answer the questions of the essay, and the exam's answers also those of the levels, so
 * each part waits until the teacher has revealed what it would give away.
 */
export function Sheet(): ReactNode {
  const [progress] = useState(() => recordProgress(SHEET_NAME, false, undefined));
  const [isLevelListOpen, setLevelListOpen] = useState(false);
  // The sheet keeps asking, because a teacher may begin a class at any time.
  const { getQuestionState } = useClassroom(progress, () => true);
  const areRulesWithheld = ESSAY.some(({ name }) => getQuestionState(name).isWithheld);
  const areAnswersWithheld = LESSON_NAMES.some((name) => getQuestionState(name).isWithheld);

  return (
    <div className="sheet">
      <title>Raft on two pages</title>
      <header>
        <Navigation current="sheet" onShowLevels={() => setLevelListOpen(true)} />
        <span className="grow" />
        <ThemeButton />
      </header>
      <main>
        <Rules isWithheld={areRulesWithheld}>
          <h1>Raft on two pages</h1>
          <button className="primary" onClick={() => print()}>
            Print
          </button>
        </Rules>
        {!areRulesWithheld && <Exam areAnswersWithheld={areAnswersWithheld} />}
      </main>
      {isLevelListOpen && (
        <Dialog name="levels" onClose={() => setLevelListOpen(false)}>
          <LevelList solvedLessons={progress.solvedLessons} />
        </Dialog>
      )}
    </div>
  );
}

/** The first page of the sheet, with which the essay ends too. `children` are its heading and its button. */
export function Rules({ isWithheld, children }: { isWithheld: boolean; children: ReactNode }): ReactNode {
  return (
    <article className="sheet-page">
      <div className="sheet-title">{children}</div>
      {isWithheld ? (
        <p>The rules appear here when your teacher has revealed the essay’s answers.</p>
      ) : (
        <>
          <div className="sheet-columns">
            <Group title="The three roles (§5.1, Figure 4)">
              <RoleDiagram />
            </Group>
            {RULE_GROUPS.map(({ title, rules }) => (
              <Group key={title} title={title}>
                {rules.map((rule) => (
                  <Rule key={rule.name} {...rule} />
                ))}
              </Group>
            ))}
            <Group title="The two messages (Figure 2)">
              <Paragraphs texts={RPC_SUMMARIES} />
            </Group>
            <Group title="What always holds (Figure 3)">
              <Paragraphs texts={GUARANTEES} />
            </Group>
          </div>
          <PaperReference />
        </>
      )}
    </article>
  );
}

function Group({ title, children }: { title: string; children: ReactNode }): ReactNode {
  return (
    <>
      <h3>{formatText(title)}</h3>
      {children}
    </>
  );
}

/** The link to the figure names the number of its section, which is of use on paper too. */
function Rule({ name, text, sectionName }: SheetRule): ReactNode {
  const index = ESSAY.findIndex((section) => section.name === sectionName);
  return (
    <p>
      {formatText(`**${name}.** ${text} `)}
      <a className="sheet-link" href={`#${sectionName}`} title={at(ESSAY, index).title}>
        Essay {index + 1}
      </a>
    </p>
  );
}

/** The second page of the sheet. A student can fold it between the questions and the answers. */
function Exam({ areAnswersWithheld }: { readonly areAnswersWithheld: boolean }): ReactNode {
  return (
    <article className="sheet-page exam">
      <section aria-label="Exam questions">
        <h2>Exam questions</h2>
        <ol className="sheet-columns">
          {EXAM_QUESTIONS.map(({ levelName, question }) => (
            <li key={levelName}>{formatText(question)}</li>
          ))}
        </ol>
      </section>
      <section aria-label="Answers">
        <h2>
          Answers <small>“Thesis” is Ongaro’s dissertation.</small>
        </h2>
        {areAnswersWithheld ? (
          <p>The answers appear here when your teacher stops withholding answers.</p>
        ) : (
          <ol className="sheet-columns">
            {EXAM_QUESTIONS.map(({ levelName, topic, answer }, i) => (
              <li key={levelName}>
                {formatText(`**${topic}.** ${answer} `)}
                <a className="sheet-link" href={`#${levelName}`}>
                  Level {i + 1}
                </a>
              </li>
            ))}
          </ol>
        )}
      </section>
    </article>
  );
}
