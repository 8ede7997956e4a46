/**
 * A callback's `tx` does not share the entities of its request, because a retry would change them twice. So it would
 * commit without a change that the callback has made to one of those. This file finds such changes.
 */
import { isDeepStrictEqual } from 'node:util'
import { HoldfastError } from '../../core/errors/errors.ts'

type Data = Record<string, unknown>

interface Entity extends Data {
  /** MikroORM's private state of the entity. */
  readonly __helper: {
    readonly __originalEntityData?: Data
    readonly __schema?: string
    readonly __meta: {
      readonly className: string
      readonly relations: readonly {
        readonly name: string
        readonly kind: string
        readonly owner?: boolean
      }[]
    }
    getPrimaryKey(): unknown
  }
}

interface Collection {
  isDirty(): boolean
  getItems(check: false): Entity[]
}

export interface ManagerWithEntities {
  getUnitOfWork(useContext: false): {
    getIdentityMap(): Iterable<Entity>
    getById(type: unknown, id: unknown, schema: string | undefined): Entity | undefined
  }
  getComparator(): {
    prepareEntity(entity: Entity): Data
    diffEntities(type: unknown, before: Data, after: Data): Data
  }
}

/**
 * Call it before the callback. Returns a check to run after `tx` has been flushed, which throws CONFIG_INVALID if an entity
 * of `parent` has a new change that `tx` has not made too.
 */
export function watchEntities(parent: ManagerWithEntities): (tx: ManagerWithEntities) => void {
  const earlier = unsavedChanges(parent)
  return (tx) => {
    for (const [entity, changes] of unsavedChanges(parent)) {
      const { __helper: helper } = entity
      const copy = tx
        .getUnitOfWork(false)
        .getById(entity.constructor, helper.getPrimaryKey(), helper.__schema)
      const saved = copy && { ...tx.getComparator().prepareEntity(copy), ...linksOf(copy, () => true) }
      const lost = Object.keys(changes).find((field) =>
        [earlier.get(entity), saved].every((data) => !isDeepStrictEqual(data?.[field], changes[field])),
      )
      if (lost === undefined) continue
      throw new HoldfastError('CONFIG_INVALID', {
        subject: 'MikroORM',
        problems: [
          `the callback has changed ${helper.__meta.className}.${lost} of an entity that was loaded outside its ` +
            'transaction, which would commit without that change; load the entity through tx',
        ],
      })
    }
  }
}

function unsavedChanges(em: ManagerWithEntities): Map<Entity, Data> {
  const comparator = em.getComparator()
  const changed = new Map<Entity, Data>()
  for (const entity of em.getUnitOfWork(false).getIdentityMap()) {
    const original = entity.__helper.__originalEntityData
    if (original === undefined) continue
    const changes = {
      ...comparator.diffEntities(entity.constructor, original, comparator.prepareEntity(entity)),
      ...linksOf(entity, (collection) => collection.isDirty()),
    }
    if (Object.keys(changes).length > 0) changed.set(entity, changes)
  }
  return changed
}

/** Returns the keys in the many-to-many collections that the entity owns, which no column of it shows. */
function linksOf(entity: Entity, isWanted: (collection: Collection) => boolean): Data {
  const links: Data = {}
  for (const { name, kind, owner } of entity.__helper.__meta.relations) {
    const collection = entity[name] as Collection | undefined
    if (kind === 'm:n' && owner && collection?.isDirty !== undefined && isWanted(collection))
      links[name] = collection.getItems(false).map((item) => item.__helper.getPrimaryKey())
  }
  return links
}
