/** A fenced code block in a tutorial. */
export interface Block {
  /** The text after the opening fence: the language, then optional instructions for the test. */
  readonly info: string
  readonly text: string
  /** The last .ts, .tsx, .mts, .mjs or .py file name that the page mentions in backticks before this block. */
  readonly file: string | undefined
}

export function readBlocks(markdown: string): Block[] {
  const blocks: Block[] = []
  let file: string | undefined
  let open: { info: string; lines: string[] } | undefined
  for (const line of markdown.split('\n')) {
    const fence = /^```(.*)$/.exec(line)
    if (open === undefined && fence !== null) open = { info: fence[1] ?? '', lines: [] }
    else if (open !== undefined && fence !== null) {
      blocks.push({ info: open.info, text: open.lines.join('\n'), file })
      open = undefined
    } else if (open !== undefined) open.lines.push(line)
    else file = [...line.matchAll(/`([\w./-]+\.(?:tsx?|mts|mjs|py))`/g)].at(-1)?.[1] ?? file
  }
  return blocks
}
