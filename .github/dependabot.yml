version: 2
updates:
  # The development dependencies, the site, the packages of the benchmark, and the samples. The versions in
  # test/compat and test/package/application are pinned on purpose, so they are updated by hand.
  - package-ecosystem: npm
    directories: ['/', '/docs', '/bench/peers', '/sample/*']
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
      # The types stay at the oldest supported Node.js, and these aliases at the older clients that they stand for.
      - dependency-name: '@types/node'
        update-types: ['version-update:semver-major']
      - dependency-name: ioredis4
      - dependency-name: ioredis5
      - dependency-name: nestjs-locked

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    commit-message:
      prefix: ci
