/** The style sheet of the lock page around the picture. Its colours are those of `PAPERS` in picture-style.ts. */
export const LOCK_STYLE: string = `* {box-sizing:border-box}
html, body {margin:0;height:100%}
body {background:var(--paper);color:var(--ink);font:16px/1.4 system-ui, "Segoe UI", Roboto, "DejaVu Sans", sans-serif;display:grid;grid-template:auto minmax(0, 9fr) minmax(0, 10fr) / minmax(0, 5fr) minmax(0, 6fr);gap:0 16px;padding:0 14px 10px}
header {grid-column:1/-1;display:flex;flex-wrap:wrap;gap:8px;align-items:center;padding:8px 0}
h1 {font-size:21px;margin:0 auto 0 0}
header button, header a, select {font:inherit;color:var(--ink);background:var(--panel);border:1px solid var(--line);border-radius:7px;padding:5px 11px;min-height:36px;max-width:100%;text-decoration:none}
#go {background:var(--ink);color:var(--paper);font-weight:700}
:focus-visible {outline:3px solid var(--ink);outline-offset:2px}
#code {font:14px/1.45 "DejaVu Sans Mono", Menlo, Consolas, monospace;color:var(--ink);background:var(--panel);border:1px solid var(--line);border-radius:8px;padding:12px;resize:none}
main {grid-area:2/2/4/3;display:grid;grid-template-rows:auto auto minmax(0, 3fr) minmax(0, auto);min-height:0}
#verdict {font-size:20px;font-weight:700;margin:0}
#small {color:var(--dim);margin:2px 0 8px;min-height:22px}
#film {overflow:auto;display:grid;grid-template-columns:58px 1fr 1fr;align-content:start;font-size:14px;gap:0 6px}
#film > b {position:sticky;top:0;background:var(--paper);z-index:1;padding:2px 8px}
#film time {color:var(--dim);text-align:right;font-variant-numeric:tabular-nums;font-size:13px;padding-top:3px}
#film button {font:inherit;color:inherit;background:none;border:0;border-left:3px solid var(--line);text-align:left;padding:2px 6px;width:100%;overflow-wrap:anywhere;cursor:pointer}
#film button[aria-current] {background:var(--ground);border-color:var(--ink)}
#film .asleep {background:repeating-linear-gradient(135deg, var(--ground) 0 6px, transparent 6px 12px)}
#film .paused, #film .resumed, #film .loses {font-weight:700}
#film .lost {text-decoration:line-through 2px}
#repair {border-top:1px solid var(--line);margin-top:8px;overflow:auto;max-height:38vh}
#repair p {font-weight:700;margin:6px 0}
#repair button {font:inherit;color:var(--ink);background:var(--panel);border:1px solid var(--line);border-radius:7px;padding:3px 11px;min-height:32px;margin-left:8px}
#repaired {font:13px/1.4 "DejaVu Sans Mono", Menlo, Consolas, monospace;white-space:pre-wrap;overflow-wrap:anywhere;margin:0}
#picture {min-height:0;position:relative}
#picture svg {position:absolute;inset:0}
@media(max-width:800px){
  html, body {height:auto}
  body {display:block}
  h1 {width:100%}
  #code {width:100%;height:230px;font-size:13px}
  #verdict {font-size:18px}
  #film {grid-template-columns:50px 1fr 1fr;font-size:13px}
  #repair {max-height:none;padding-bottom:12px}
  #picture {height:44vw;position:sticky;bottom:0;background:var(--paper);border-top:1px solid var(--line)}
  #picture:empty {display:none}
}`;
