import type { Admin } from '../../admin/model.ts'
import { type Command, EXIT, type Invocation, type Report } from '../command.ts'
import { STORE_OPTIONS } from '../open-store.ts'
import { alignColumns } from '../text-table.ts'
import { withAdmin } from '../with-admin.ts'

/** Defines a command that prints the result of one read as a table. */
export function listing<Row>(
  about: Pick<Command, 'name' | 'summary'> & Partial<Pick<Command, 'options'>>,
  read: (admin: Admin, invocation: Invocation) => Promise<readonly Row[] | null | undefined>,
  columns: Readonly<Record<string, (row: Row, all: readonly Row[]) => string | number>>,
): Command {
  return {
    ...about,
    options: { ...STORE_OPTIONS, ...about.options },
    examples: [{ line: `holdfast ${about.name} --store sqlite:shop.db`, does: about.summary }],
    run: (invocation) =>
      withAdmin(invocation, async (admin): Promise<Report> => {
        const items = (await read(admin, invocation)) ?? []
        const rows = items.map((item) => Object.values(columns).map((cell) => String(cell(item, items))))
        return {
          exitCode: EXIT.ok,
          text: rows.length === 0 ? ['none'] : alignColumns([Object.keys(columns), ...rows]),
          data: { items },
        }
      }),
  }
}

export const timeOf = (atMs: number | null | undefined): string =>
  atMs == null ? '-' : `${new Date(atMs).toISOString().slice(0, 16)}Z`
