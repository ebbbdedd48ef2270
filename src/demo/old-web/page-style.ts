/** The style sheet of the page around the picture. */

/** The colours are those of `PAPERS` in picture-style.ts. */
export const PAGE_STYLE: string = `* {box-sizing:border-box}
html, body {margin:0;height:100%}
body {background:var(--paper);color:var(--ink);font:18px/1.4 system-ui, "Segoe UI", Roboto, "DejaVu Sans", sans-serif;height:100dvh;display:grid;grid-template:auto minmax(0, 1fr) auto auto auto / minmax(0, 1fr);overflow:hidden}
[hidden] {display:none !important}
button, input, #other {font:inherit;font-size:16px;color:var(--ink);background:var(--panel);border:1px solid var(--line);border-radius:7px;padding:4px 11px;min-height:36px;touch-action:manipulation}
button:hover {background:var(--ground)}
:focus-visible {outline:3px solid var(--ink);outline-offset:2px}
header {display:flex;gap:12px;align-items:center;padding:5px 12px}
#other {text-decoration:none;line-height:26px;white-space:nowrap}
#title {white-space:nowrap}
#other, #theme {flex:none}
#clock {margin-left:auto;overflow:hidden;text-overflow:ellipsis;font-variant-numeric:tabular-nums;white-space:nowrap}
/* The QR code must be readable from the last row. A small screen is a phone, which needs none. */
@media(min-width:701px) and (min-height:601px){
  body:has(#join:not([hidden])) {grid-template-columns:minmax(0, 1fr) 300px} body:has(#join:not([hidden])) header {grid-column:1 / -1}
  #words p:has(.accent) {font-size:26px}
}
#join {grid-area:2 / 2 / -1 / 3;background:#fff;color:#000;padding:8px 0;text-align:center;font-size:22px;overflow:hidden}
#join p {margin:0} #join b {display:block;font-size:24px;line-height:1.25;overflow-wrap:anywhere;padding:0 8px 12px}
#people {background:var(--panel);border-top:1px solid var(--line);display:flex;gap:10px;padding:2px 14px 0;height:108px;overflow:hidden}
#people div {display:flex;align-items:end;gap:1px;position:relative;padding-bottom:22px;min-width:50px} #people div > b {font-size:18px;line-height:22px;position:absolute;bottom:0;left:0}
#people span {display:grid;grid-template-rows:24px 40px 18px;justify-items:center;align-items:end;min-width:20px}
#people span b {font-size:22px;line-height:1} #people i {width:100%;height:calc(4px + 36px * var(--share));background:var(--ink)} #people small {font-size:15px;line-height:1.2}
#people.few span {grid-template-rows:30px 32px 20px;min-width:36px} #people.few span b {font-size:29px} #people.few i {height:calc(4px + 28px * var(--share))} #people.few small {font-size:20px;line-height:1}
#people .none, #people.few .none {min-width:5px} #people .none > :not(i) {visibility:hidden;width:0} #people .none i {background:var(--line)}
#picture {position:relative;min-height:0}
#picture > div {position:absolute;inset:0}
/* The ring is centred until there is something to show beside it. */
#picture:not(:has(.log, .sketch)) > div {transform:translateY(12%)}
#picture[data-form=wide]:not(:has(.log, .sketch)) > div {transform:translateX(25%)}
#moves, #moves svg {pointer-events:none}
#moves [data-message] {pointer-events:auto}
#time {display:flex;gap:6px;align-items:center;padding:2px 12px 6px}
#time button {min-width:44px}
#time svg {width:20px;height:20px;fill:var(--ink);display:block;margin:auto}
#tape {flex:1;position:relative;min-width:60px}
#moment {width:100%;margin:0;padding:0;border:0;background:none;accent-color:var(--ink);display:block}
#marks {position:absolute;inset:-9px 8px auto}
#marks i {position:absolute;font:15px/1 system-ui, "DejaVu Sans", sans-serif;transform:translateX(-50%)}
#words {background:var(--panel);border-top:1px solid var(--line);padding:8px 14px 2px;height:143px;overflow:auto}
#words p {margin:0 0 5px;max-width:64em;font-size:20px}
#promises {font-weight:700;font-size:26px;line-height:1.3;font-variant-numeric:tabular-nums}
body.large #words {height:168px}
body.large #words p {font-size:28px;line-height:1.25}
/* Viewers of the shared page have no buttons: the text lists the possible answers. */
#offers:empty {display:none}
#words:not(:has(.page)):has(~ #offers:empty) {height:200px}
body.large #words:not(:has(.page)):has(~ #offers:empty) {height:226px}
#words:has(.page) {height:auto;max-height:min(48dvh, 470px)}
#lines {margin:0;font:15px/1.3 "DejaVu Sans Mono", Menlo, Consolas, monospace}
.bold, .good, .warn, .bad, .accent, [class^=t] {font-weight:700}
.dim {color:var(--dim)}
.inverse {background:var(--ink);color:var(--paper)}
#ask {display:flex;gap:10px;align-items:center;margin:0 0 6px}
#prompt {flex:1;min-width:0;max-width:30em}
/* The same, as others see it. */
#ask:not([hidden]) ~ #lines > :first-child {display:none}
/* As high with one button as with another: the picture above must not move. */
#offers {background:var(--panel);display:flex;flex-wrap:wrap;align-content:start;align-items:center;gap:6px;padding:4px 14px 10px;min-height:58px;max-height:96px;overflow:auto}
#offers .main {background:var(--ink);color:var(--paper);border-color:var(--ink);font-size:18px;min-height:44px}
kbd {font:inherit;font-weight:700;margin-right:7px}
#menu {position:fixed;inset:auto;margin:0;background:var(--panel);color:var(--ink);border:1px solid var(--line);border-radius:10px;box-shadow:0 8px 30px #0005;padding:10px;max-width:min(360px, 94vw);max-height:80dvh;overflow:auto}
#menu h2 {margin:0 0 8px;font-size:18px}
#menu div {display:flex;flex-wrap:wrap;gap:6px}
#menu button {min-height:42px}
#menu summary {padding:8px 2px;font-size:16px;cursor:pointer}
#menu dt:has(+ dd:empty) {grid-column:1 / -1}
#menu dl {margin:8px 0 0;font-size:15px;display:grid;grid-template-columns:auto 1fr;gap:1px 10px} #menu dd {margin:0} #menu dd:empty {display:none}
@media(max-width:700px){
  body {font-size:16px}
  header {padding:4px 8px;gap:7px;font-size:15px}
  #people, #join, #invite, #theme, #name, kbd, #offers [data-key=v], #time [data-key=','], #time [data-key='.'] {display:none}
  #time {padding:2px 8px;gap:4px} #time button {min-width:34px;padding:4px}
  #words {padding:8px 10px 2px;height:212px} #words:not(:has(.page)):has(~ #offers:empty) {height:250px} #words p {font-size:17px} #promises {font-size:21px}
  #lines {font-size:12px;white-space:pre-wrap}
  #offers {padding:4px 10px 8px;min-height:106px;max-height:150px}
}
/* A phone whose browser shows its own bars. */
@media(max-width:700px) and (max-height:760px){
  #words {height:156px} #words p {font-size:16px;line-height:1.35}
  #offers {min-height:90px;max-height:104px} #offers button {min-height:34px;padding:2px 9px} #offers .main {min-height:40px;font-size:16px}
}
/* A phone held sideways, and a page at 200 %: the picture has the whole height, and the text is beside it. */
@media(max-height:600px) and (min-aspect-ratio:1/1){
  body {grid-template:auto minmax(0, 1fr) auto auto / minmax(0, 1fr) minmax(250px, 38%);font-size:15px}
  body:has(.page) {grid-template-columns:minmax(0, 1fr) minmax(250px, 62%)}
  #picture {grid-area:1 / 1 / -1 / 2}
  header, #words, #offers, #time {grid-column:2}
  header {padding:4px 8px;gap:8px;font-size:13px} #people, #join, #invite, #theme, #name {display:none}
  #words, body.large #words, #words:not(:has(.page)):has(~ #offers:empty) {height:auto;max-height:none;border-top:0;padding:4px 8px;background:none}
  #words p {font-size:16px;line-height:1.35} body.large #words p {font-size:20px} #promises {font-size:17px}
  #offers .main {font-size:15px;min-height:34px}
  #lines {font-size:11px;white-space:pre-wrap} #lines:not(.page) {white-space:pre-line}
  #offers {grid-row:3;min-height:0;max-height:45dvh;padding:4px 8px;background:none} #offers button {min-height:34px;padding:2px 9px} kbd {display:none}
  #time {grid-row:4;padding:2px 8px 4px;gap:4px} #time button {min-width:30px;min-height:30px;padding:3px} #time :is([data-key=','], [data-key='.']) {display:none}
}`;
