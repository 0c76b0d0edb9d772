version: 2
updates:
  # The development dependencies, the site, and the packages of the benchmark. The versions in test/compat and
  # test/package/application are pinned on purpose, so they are updated by hand.
  - package-ecosystem: npm
    directories: ['/', '/docs', '/bench/peers']
    schedule:
      interval: weekly
    # A compromised release is usually withdrawn within days.
    cooldown:
      default-days: 7
    # The wide ranges of the peer dependencies stay as they are.
    versioning-strategy: increase-if-necessary
    commit-message:
      prefix: deps
    groups:
      # The packages of Nest work only together, also across a major version.
      nest:
        patterns: ['@nestjs/*']
      minor-and-patch:
        update-types: [minor, patch]
    ignore:
      # The types stay at the oldest supported Node.js, and these aliases at the older packages that they stand for.
      - dependency-name: '@types/node'
        update-types: ['version-update:semver-major']
      - dependency-name: ioredis4
      - dependency-name: ioredis5
      - dependency-name: schedule5

  # All samples get one pull request. The gate does not install them, so run the job compat/docs before merging it.
  - package-ecosystem: npm
    directories: ['/sample/*']
    schedule:
      interval: monthly
    cooldown:
      default-days: 7
    versioning-strategy: increase-if-necessary
    commit-message:
      prefix: samples
    groups:
      samples:
        patterns: ['*']
    ignore:
      - dependency-name: nestjs-locked

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    commit-message:
      prefix: ci
