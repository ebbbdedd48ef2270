/** The controls below a figure, with which the reader moves through its run or takes it over. */
import { type KeyboardEvent, type MouseEvent, type ReactNode, useCallback, useEffect, useRef, useState } from 'react';
import { at } from '../../lib/assert.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import type { Frame } from '../../sim/time-travel/trace.ts';
import type { Section } from '../lessons/essay.ts';
import { CrashRun, describeAvailability } from './crash-run.ts';
import { Icon } from './glyphs.tsx';
import { computeReadingMs, type Still } from './recording.ts';

/** The buttons and the slider that move through the stills up to `lastIndex`. They are disabled while that is 0. */
export function Transport(props: {
  stills: readonly Still[];
  index: number;
  lastIndex: number;
  isPlaying: boolean;
  onSeek: (index: number, shouldPlay: boolean) => void;
  children: ReactNode;
}): ReactNode {
  const { stills, index, lastIndex, isPlaying, onSeek } = props;
  const disabled = lastIndex === 0;
  const marks = stills.flatMap((each, i) => (!disabled && each.caption !== stills[i - 1]?.caption ? i : []));
  const pausedIcon = index > 0 && index === lastIndex ? 'restart' : 'play';

  const showPrevious = (): void => onSeek(marks.filter((i) => i <= index).at(-2) ?? 0, false);
  const showNext = (): void => onSeek(marks.find((i) => i > index) ?? lastIndex, false);
  const toggle = (): void => onSeek(index === lastIndex ? 0 : index, !isPlaying);
  // A still is too small a step for a key, so the arrows move from caption to caption.
  const skip = (event: KeyboardEvent): void => {
    if (event.key !== 'ArrowLeft' && event.key !== 'ArrowRight') return;
    event.preventDefault();
    if (event.key === 'ArrowLeft') showPrevious();
    else showNext();
  };

  return (
    <div className="transport">
      <button className="quiet" disabled={disabled} aria-label="Previous caption" onClick={showPrevious}>
        <Icon name="back" />
      </button>
      <button className="quiet" disabled={disabled} aria-label={isPlaying ? 'Pause' : 'Play'} onClick={toggle}>
        <Icon name={isPlaying ? 'pause' : pausedIcon} />
      </button>
      <button className="quiet" disabled={disabled} aria-label="Next caption" onClick={showNext}>
        <Icon name="step" />
      </button>
      <label>
        {marks.map((i) => (
          <i key={i} style={{ left: `${(100 * i) / lastIndex}%` }}>
            {/\((\w)\)\*/.exec(at(stills, i).caption)?.[1]}
          </i>
        ))}
        <input
          type="range"
          aria-label="Time"
          aria-valuetext={stills[index]?.caption.replaceAll(/[`*]/g, '')}
          disabled={disabled}
          max={lastIndex}
          value={index}
          onChange={({ target }) => onSeek(target.valueAsNumber, false)}
          onKeyDown={skip}
        />
      </label>
      {props.children}
    </div>
  );
}

/** The link to free play. It leads nowhere until the run has been recorded. */
export function TakeOverLink(props: {
  section: Section;
  fragment: string | undefined;
  onLeave: () => void;
}): ReactNode {
  const { section, fragment, onLeave } = props;
  const leave = ({ currentTarget: link }: MouseEvent<HTMLAnchorElement>): void => {
    onLeave();
    if (link.closest('.essay') === null) {
      // The teacher's view stays open, because its address does not hold the slide.
      link.target = '_blank';
    } else {
      // Back must return here, but the address names the section in the middle of the screen, which may be a neighbour.
      history.replaceState(null, '', `#${section.name}`);
    }
  };

  return (
    <a className="button" href={fragment && `#${fragment}`} title="Open this moment in free play" onClick={leave}>
      Take over
    </a>
  );
}

/** One button for each server, which crashes or restarts it. */
export function ServerSwitches(props: { frame: Frame | undefined; onToggle: (id: number) => void }): ReactNode {
  return (
    <div className="server-switches" role="group" aria-label="Crash or restart a server">
      {props.frame?.servers.map(({ id, status }) => (
        <button key={id} className={status} onClick={() => props.onToggle(id)}>
          {`${status === 'crashed' ? 'Restart' : 'Crash'} n${id}`}
        </button>
      ))}
    </div>
  );
}

interface ReaderRun {
  /** What the figure shows instead of its recording. Both are undefined until the reader's first move. */
  readonly frame: Frame | undefined;
  readonly caption: string | undefined;
  /** Crashes or restarts a server. The first move continues the shared run in `fragment`. */
  readonly toggle: (id: number, fragment: string) => void;
  readonly discard: () => void;
}

/** Shows each crash or restart at once, and the reaction of the other servers when its caption has been read. */
export function useCrashRun(): ReaderRun {
  const runRef = useRef<CrashRun>(undefined);
  const timerRef = useRef<ReturnType<typeof setTimeout>>(undefined);
  const [shown, setShown] = useState<{ frame?: Frame; caption?: string }>({});

  const show = async (run: CrashRun, step: Promise<Frame>, isMove: boolean): Promise<void> => {
    const next = await step.then(
      (frame) => ({ frame, caption: describeAvailability(frame) }),
      (error: unknown) => ({ caption: getErrorMessage(error) }),
    );
    if (runRef.current !== run) return;
    setShown((old) => ({ ...old, ...next }));
    if (!isMove) return;
    clearTimeout(timerRef.current);
    timerRef.current = setTimeout(() => void show(run, run.settle(), false), computeReadingMs(next.caption));
  };

  const toggle = (id: number, fragment: string): void => {
    runRef.current ??= new CrashRun(fragment);
    void show(runRef.current, runRef.current.toggle(id), true);
  };
  const discard = useCallback((): void => {
    clearTimeout(timerRef.current);
    void runRef.current?.close();
    runRef.current = undefined;
    setShown({});
  }, []);
  useEffect(() => discard, [discard]);

  return { frame: shown.frame, caption: shown.caption, toggle, discard };
}
