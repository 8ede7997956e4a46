/**
 * What a team does when it upgrades. The tests change nothing else in the previous release's programs, and
 * upgrade-steps.test.ts checks that these steps are exactly those of the changelog.
 */
import { changelogSteps } from './changelog.ts'

/** The key is the step's heading in the changelog. Its function must make the change that the step's `diff` shows. */
export const EDITS: Readonly<Record<string, (text: string) => string>> = {
  'Upgrade Prisma 6': (text) =>
    text.replaceAll(/("(?:@prisma\/[\w-]+|prisma)": ")[~^]?6\.[^"]*/g, '$1^7.10.1'),
  'Upgrade MikroORM 6': (text) =>
    text
      .replaceAll(/("@mikro-orm\/[\w-]+": ")[~^]?6\.[^"]*/g, '$1^7.2.16')
      .replaceAll('@mikro-orm/better-sqlite', '@mikro-orm/sqlite'),
  'Upgrade Kysely 0.27 and 0.28': (text) =>
    text.replaceAll(/("kysely": ")[~^]?0\.2[78]\.[^"]*/g, '$1^0.29.10'),
  'Upgrade `pg` 8.11 to 8.16': (text) => text.replaceAll(/("pg": ")[~^]?8\.1[1-6]\.[^"]*/g, '$1^8.23.1'),
  'Upgrade NestJS 10': (text) =>
    text.replaceAll(/("@nestjs\/(?:common|core|platform-\w+)": ")[~^]?10\.[^"]*/g, '$1^12.9.0'),
  "Let TypeScript read the package's `exports`": (text) =>
    text.replaceAll(/("module(?:Resolution)?": ")(?:commonjs|node|node10)"/g, '$1nodenext"'),
  'Do not read `details.outsideWrite`': (text) => text.replaceAll(/^ *if \(.*\.outsideWrite\b.*\n/gm, ''),
}

/** Applies every edit to a page, a program or a command. */
export const upgraded = (text: string): string =>
  Object.values(EDITS).reduce((done, edit) => edit(done), text)

/** The commands that the changelog tells operators to run on each store before they deploy. */
export const deployCommands = (): string[] => changelogSteps().flatMap(({ commands }) => commands)
