// Holdfast needs no option. These build a server for a container, from this folder instead of the repository.
export default { output: 'standalone', outputFileTracingRoot: import.meta.dirname }
