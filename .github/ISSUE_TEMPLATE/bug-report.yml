name: Bug report
description: Something does not work as the documentation says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        `docs/limits.md` lists the known limits by their symptom. If you have found a vulnerability, follow `SECURITY.md` instead.
        Remove passwords and personal data from what you paste here.
  - type: textarea
    id: behavior
    attributes:
      label: What happened, and what did you expect?
      description: Include the whole error message, if there is one.
    validations:
      required: true
  - type: textarea
    id: reproduction
    attributes:
      label: How can we reproduce it?
      description: Show the options of `LockModule` and the locked method, and say how many replicas run.
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: The output of `node --version` and of `npm ls --depth=0`, or at least the lines for nestjs-locked, NestJS, the client of your backend and your ORM.
      render: text
    validations:
      required: true
  - type: dropdown
    id: backend
    attributes:
      label: Backend
      options:
        - Redis or Valkey, one server
        - Redis with Sentinel
        - Redis Cluster
        - PostgreSQL
        - MySQL or MariaDB
        - MongoDB
        - etcd
        - ZooKeeper
        - SQLite
        - Shared memory
        - Memory (the default)
        - A custom backend
    validations:
      required: true
  - type: input
    id: server
    attributes:
      label: Version of the server
      description: Also name the hosted service, and any proxy or pooler in front of it.
  - type: textarea
    id: check
    attributes:
      label: Output of `check`
      description: Set `NESTJS_LOCKED_URL` to the URL of your backend, and run `npx nestjs-locked check`. Write "none" if your backend has no URL.
      render: text
    validations:
      required: true
