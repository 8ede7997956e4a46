/** Generates the API reference from the doc comments of the build, with one page for each export. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Application, Comment, Context, Converter, ReflectionKind } from 'typedoc'
import { MarkdownPageEvent } from 'typedoc-plugin-markdown'
import { root } from '../scripts/tool.mjs'
import { gapsOf, OPTIONS } from './api-gaps.mjs'

const { paths } = JSON.parse(readFileSync(join(root, 'tsconfig.json'), 'utf8')).compilerOptions
const ENTRIES = Object.entries(paths)
  .filter(([entry]) => !/\/(internal|cli)\b/.test(entry))
  .map(([entry, [source]]) => ({
    entry,
    file: join(root, source.replace('/src/', '/dist/').replace(/\.ts$/, '.d.ts')),
  }))

/** These come first on the page of their entry point, and are in the sidebar. */
const FIRST = [
  'holdfast',
  'Holdfast',
  'Topic',
  'JobDefinition',
  'JobHandle',
  'SagaDefinition',
  'SagaContext',
  'SagaHandle',
  'Worker',
  'Locks',
]
const rankOf = ({ name }) => (FIRST.includes(name) ? FIRST.indexOf(name) : FIRST.length)

/** Writes the pages to `folder`. Returns the links for the sidebar, the address of each name, and the gaps in the comments. */
export async function writeApi(folder) {
  const app = await Application.bootstrapWithPlugins({
    entryPoints: ENTRIES.map(({ file }) => file),
    tsconfig: join(root, 'site/tsconfig.api.json'),
    plugin: [import.meta.resolve('typedoc-plugin-markdown')],
    outputs: [{ name: 'markdown', path: folder }],
    name: 'API reference',
    router: 'member',
    indexFormat: 'table',
    entryFileName: 'index.md',
    readme: 'none',
    logLevel: 'Error',
    skipErrorChecking: true,
    disableSources: true,
    excludePrivate: true,
    excludeExternals: true,
    groupOrder: ['Functions', 'Variables', 'Classes', 'Interfaces', 'Type Aliases', 'Methods', '*'],
    sort: ['source-order'],
    hidePageHeader: true,
    hideBreadcrumbs: true,
    sanitizeComments: true,
    expandParameters: true,
    expandObjects: true,
    parametersFormat: 'table',
    interfacePropertiesFormat: 'table',
    typeAliasPropertiesFormat: 'table',
    typeDeclarationFormat: 'table',
    propertyMembersFormat: 'table',
    tableColumnSettings: { hideModifiers: true, hideInherited: true, hideOverrides: true, hideSources: true },
  })
  includeOptions(app)
  app.renderer.on(MarkdownPageEvent.END, (page) => {
    page.contents = shorten(page.contents)
  })
  const project = await app.convert()
  if (project === undefined) throw new Error('TypeDoc could not read the build')
  for (const module of project.children) {
    const { fileName } = project.getSymbolIdFromReflection(module)
    module.name = ENTRIES.find(({ file }) => file === fileName).entry
  }
  for (const group of project.children.flatMap((module) => module.groups ?? []))
    group.children.sort((a, b) => rankOf(a) - rankOf(b))
  let addresses
  let groups
  app.renderer.on('endRender', () => {
    const named = project.children.flatMap((module) => module.children ?? [])
    addresses = named.map((one) => ({
      entry: one.parent.name,
      name: one.name,
      url: app.renderer.router.getFullUrl(one),
    }))
    groups = sidebarOf(project, (one) => `/api/${app.renderer.router.getFullUrl(one)}`)
  })
  await app.generateOutputs(project)
  return { groups, addresses, gaps: gapsOf(project) }
}

/** Lists the methods of `hf` first, because most readers look for one of them. */
function sidebarOf(project, linkOf) {
  const named = project.children.flatMap((module) => module.children ?? [])
  const find = (name) => named.find((one) => one.name === name && !one.kindOf(ReflectionKind.Reference))
  const item = (one, prefix = '') => ({ text: prefix + one.name, link: linkOf(one) })
  const methods = find('Holdfast').children.filter((one) => one.kindOf(ReflectionKind.Method))
  return [
    { text: 'The object hf', items: methods.map((one) => item(one, 'hf.')) },
    { text: 'Main types', items: FIRST.slice(1).map((name) => item(find(name))) },
    { text: 'Entry points', items: project.children.map((module) => item(module)) },
  ]
}

/** Shows the fields of every type of options, even if it is inferred from a schema. */
function includeOptions(app) {
  const { getComment } = Context.prototype
  Context.prototype.getComment = function (symbol, kind) {
    const comment = getComment.call(this, symbol, kind)
    if (kind !== ReflectionKind.TypeAlias || !OPTIONS.test(symbol.name)) return comment
    return new Comment(comment?.summary, comment?.blockTags, new Set(['@interface']))
  }
  app.converter.on(
    Converter.EVENT_RESOLVE_BEGIN,
    ({ project }) => {
      for (const one of Object.values(project.reflections).filter(isHidden)) project.removeReflection(one)
    },
    1_000,
  )
}

/** Hides the shapes of drivers, the schemas behind options, and fields that only Holdfast and its tests set. */
function isHidden(one) {
  if (one.kindOf(ReflectionKind.Property)) return /^(clock$|\[)/.test(one.name)
  if (!one.parent?.kindOf(ReflectionKind.Module)) return false
  if (OPTIONS.test(one.name)) return !one.kindOf(ReflectionKind.Interface | ReflectionKind.Reference)
  return /Like$|^Etcd(Keep|Watch)/.test(one.name)
}

/** Drops the sections that repeat the signature, and turns the headings of tags into labels. */
function shorten(page) {
  return page
    .replace(
      /^#+ (Type Parameters|Parameters|Returns|Extended by|Inherited from|Overrides)\n[\s\S]*?(?=^#|^\*\*\*|(?![\s\S]))/gm,
      '',
    )
    .replace(/^#+ Extends\n\n- `(Pick|Omit)`.*\n/gm, '')
    .replace(/^#+ Call Signature\n|^\*\*\*\n/gm, '')
    .replace(/^#+ Examples?\n/gm, '')
    .replace(/^#+ (Throws|See)\n\n/gm, '**$1** ')
    .replace(/ \\\| `undefined`(?= \|)/g, '')
}
