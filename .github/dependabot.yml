version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: weekly
    # Keep the ranges of peer dependencies: they state the oldest versions that Holdfast supports.
    versioning-strategy: increase-if-necessary
    groups:
      minor:
        update-types: [minor, patch]
  # The newest version of each library, on which CI tests the adapters.
  - package-ecosystem: npm
    directory: /test/integrations/libraries/newest
    schedule:
      interval: weekly
    groups:
      libraries:
        patterns: ['*']
  - package-ecosystem: pip
    directory: /clients/python
    schedule:
      interval: monthly
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ['*']
