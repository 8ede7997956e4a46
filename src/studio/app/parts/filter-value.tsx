import { printAge } from '../../../core/text/print-age.ts'
import { useRead } from '../use-read.ts'

const NAMES: Readonly<Record<string, string>> = {
  olderThanMs: 'older than',
  waitsFor: 'waiting for',
  needsRepair: 'needs repair',
  acceptRisk: 'risk accepted',
  acceptRepeats: 'repeats accepted',
}

export function nameOfFilter(name: string): string {
  return NAMES[name] ?? name
}

/** Shows the value of one field of a filter in an operator's words. */
export function FilterValue({ name, value }: { name: string; value: unknown }) {
  if (name === 'cause') return <Cause hash={String(value)} />
  if (name === 'needsRepair') return <>yes</>
  if (name === 'match') return <>{value === 'exact' ? 'only this id or key' : 'all that contain the text'}</>
  return <>{name === 'olderThanMs' ? printAge(Number(value)) : String(value)}</>
}

/** Falls back to the hash once no item has this cause any more. */
function Cause({ hash }: { hash: string }) {
  const { value, failure } = useRead('failures')
  if (value === undefined && !failure) return <>…</>
  return <span title={hash}>{value?.groups.find(({ cause }) => cause === hash)?.reason ?? hash}</span>
}
