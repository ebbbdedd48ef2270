/** The style sheet of the picture, for a light and a dark background. Only terms have colours. */
import { TERM_COLOURS } from '../old-tui/theme.ts';

const LIGHT = '--paper:#fbfaf7;--ground:#e9e6dd;--ink:#1c1d20;--dim:#5c5e65;--line:#a9a69b;--panel:#fff';
const DARK = '--paper:#15171a;--ground:#272c32;--ink:#f1f0ea;--dim:#abaeb4;--line:#5a616a;--panel:#1d2024';

/** The variables of both backgrounds. `data-theme` on the root element overrides the system's choice. */
export const PAPERS: string = `:root{${LIGHT}}
@media(prefers-color-scheme:dark){:root:not([data-theme=light]){${DARK}}}
:root[data-theme=dark]{${DARK}}`;

const TERMS = TERM_COLOURS.map((colour, i) => `.picture .t${i + 1}{fill:${colour}}`).join('');

/** The rules for both layers. */
export const PICTURE_STYLE: string = `.picture{display:block;width:100%;height:100%;font-family:system-ui,"Segoe UI",Roboto,"DejaVu Sans",sans-serif;user-select:none}
.picture text{fill:var(--ink);text-anchor:middle}
.picture .start{text-anchor:start}.picture .end{text-anchor:end}
.picture .dim{fill:var(--dim)}
.picture .name,.picture .label,.picture .message text,.picture .safe text{font-weight:700}
.picture .label{paint-order:stroke;stroke:var(--paper);stroke-width:6px;stroke-linejoin:round}
.picture .ground,.picture .halo{fill:var(--ground)}
.picture .bond{stroke:var(--line);stroke-width:2.5}
.picture .bond.cut{stroke-dasharray:2 12}.picture .bond.voted{stroke-dasharray:3 6}
.picture .harm{stroke:var(--ink);stroke-width:2.5;stroke-dasharray:9 7}
.picture [data-node],.picture [data-message]{cursor:pointer}
.picture .body{stroke:var(--ink);stroke-width:1.5}
.picture .t0{fill:var(--line)}${TERMS}
.picture .inside{fill:var(--paper);stroke:var(--ink);stroke-width:1.5}
.picture .leader>text:not(.label),.picture .tab+text{fill:#111}
.picture .chosen>.name{text-decoration:underline .09em;text-underline-offset:.09em}
.picture .apart>.halo{stroke:var(--ink);stroke-width:5;stroke-dasharray:9 6}
.picture .candidate .body{stroke-dasharray:9 5}
.picture .down .body{fill:none;stroke-dasharray:4 5}.picture .down .inside{stroke:none}
.picture .down>text:not(.label){fill:var(--dim)}
.picture .vote{fill:var(--paper);stroke:var(--ink);stroke-width:1.5}
.picture .given{fill:var(--ink)}.picture .given+text{fill:var(--paper);font-weight:700}
.picture .wait{fill:none;stroke:var(--dim);stroke-width:6}.picture .calm{opacity:.35}
.picture .cell,.picture .pill{fill:var(--panel);stroke:var(--ink);stroke-width:1.8}
.picture .yes{fill:var(--ink)}.picture .yes+text{fill:var(--paper)}
.picture .heartbeat,.picture .beat{fill:var(--ink)}.picture .heard{fill:var(--paper);stroke:var(--ink);stroke-width:2}
.picture .held .pill,.picture .held .cell,.picture .held circle{stroke-dasharray:4 3;stroke-width:3}
.picture .number{font-weight:700}
.picture .open>.cell{stroke-dasharray:5 4;fill:none}.picture .open>.tab{fill-opacity:.35}.picture .open>.tab+text{fill:var(--ink)}
.picture .lost>.cell{stroke-dasharray:5 4;fill:none}.picture .lost>.tab{fill-opacity:.35}.picture .lost>.tab+text{fill:var(--ink)}.picture .lost>text:last-child{fill:var(--dim);text-decoration:line-through 2px}
.picture .row{fill:var(--ground);opacity:.5}.picture .row.chosen{opacity:1}
.picture .warning{fill:var(--ink)}.picture .warning+text{fill:var(--paper)}
.picture .known{stroke:var(--ink);stroke-width:3}
.picture .log.down{opacity:.45}
.picture .sketch text{font-family:"DejaVu Sans Mono",Menlo,Consolas,monospace;font-weight:700;text-anchor:start;white-space:pre}
.picture .told rect{fill:none}.picture .told text{font-weight:700}
.picture .told.broken rect{fill:var(--ink)}.picture .told.broken text{fill:var(--paper)}
.picture .asked line{stroke:var(--ink);stroke-width:3}.picture .asked rect{fill:var(--ink)}
.picture .asked text{fill:var(--paper);font-weight:600}`;
