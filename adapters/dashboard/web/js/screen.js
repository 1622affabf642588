// The output of a terminal as lines of text. It follows the cursor movements of line editors and progress bars,
// and drops all other escape sequences: no colours, no full-screen programs.

const MOST_LINES = 2000;
const MOST_COLUMNS = 2000; // longer lines are broken
const MOST_PENDING = 4096; // length at which an unfinished escape sequence is given up
// A control sequence, a window title, another escape sequence, or one character.
const TOKEN = /\x1b\[([0-?]*)[ -/]*([@-~])|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)|\x1b[ -/]*[0-~]|./gsu;
const UNFINISHED = /\x1b(?:\[[0-?]*[ -/]*|\][^\x07\x1b]*\x1b?|[ -/]*)$/;

export class Screen {
  lines = [[]];
  row = 0;
  column = 0;
  pending = '';

  write(text) {
    const all = this.pending + text;
    const rest = UNFINISHED.exec(all)?.[0] ?? '';
    this.pending = rest.length < MOST_PENDING ? rest : '';
    for (const [token, parameter, command] of all.slice(0, all.length - rest.length).matchAll(TOKEN)) {
      if (command) this.control(command, parseInt(parameter) || 0);
      else if (token === '\n') this.down();
      else if (token === '\r') this.column = 0;
      else if (token === '\b') this.move(-1);
      else if (token === '\t') this.move(8 - (this.column % 8));
      else if (token >= ' ') this.put(token);
    }
    const excess = Math.min(this.row, this.lines.length - MOST_LINES);
    if (excess > 0) this.row -= this.lines.splice(0, excess).length;
  }

  down() {
    this.lines[++this.row] ??= [];
  }

  move(by) {
    this.column = Math.max(0, Math.min(MOST_COLUMNS, this.column + by));
  }

  put(sign) {
    if (this.column === MOST_COLUMNS) {
      this.down();
      this.column = 0;
    }
    const line = this.lines[this.row];
    while (line.length < this.column) line.push(' ');
    line[this.column++] = sign;
  }

  control(command, n) {
    if (command === 'A') this.row = Math.max(0, this.row - (n || 1));
    else if (command === 'B') this.row = Math.min(this.lines.length - 1, this.row + (n || 1));
    else if (command === 'C') this.move(n || 1);
    else if (command === 'D') this.move(-(n || 1));
    else if (command === 'G') this.move((n || 1) - 1 - this.column);
    else if (command === 'J' && n >= 2) Object.assign(this, {lines: [[]], row: 0, column: 0});
    else if (command === 'J' || command === 'K') {
      if (n === 1) this.lines[this.row].fill(' ', 0, this.column + 1);
      else this.lines[this.row].splice(n ? 0 : this.column);
      if (command === 'J' && !n) this.lines.length = this.row + 1;
    }
  }

  /** Returns the text before, under and after the cursor. */
  parts() {
    const text = lines => lines.map(line => line.join(''));
    const line = this.lines[this.row];
    const left = line.slice(0, this.column).join('') + ' '.repeat(Math.max(0, this.column - line.length));
    return [
      [...text(this.lines.slice(0, this.row)), left].join('\n'),
      line[this.column] ?? ' ',
      text([line.slice(this.column + 1), ...this.lines.slice(this.row + 1)]).join('\n'),
    ];
  }
}
