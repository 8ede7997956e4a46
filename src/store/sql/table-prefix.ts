/** The start of the name of each table, index and function that Holdfast creates. */
export const TABLE_PREFIX = 'holdfast_'
