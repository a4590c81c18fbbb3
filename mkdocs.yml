# The manual as a site with search: tests/manual/run builds it. It loads nothing from other hosts.
site_name: SierraDB
site_dir: build/manual
strict: true
use_directory_urls: false  # so that paths in HTML, as in <picture>, are the same as on a forge
hooks: [tests/manual/hooks.py]
extra_css: [images/site.css]
extra:
  # Links out of docs/ lead below this address, such as https://HOST/OWNER/REPO/blob/main. Without it, they are text.
  source_url: !ENV [SIERRADB_SOURCE_URL, ""]

theme:
  name: material
  font: false
  features: [navigation.sections, navigation.footer, search.highlight, content.code.copy, content.tabs.link]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - pymdownx.tabbed: {alternate_style: true}
  - pymdownx.tasklist: {custom_checkbox: true}
  - toc: {permalink: true}

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

nav:
  - Overview: README.md
  - Start:
      - Choosing SierraDB: start/choosing.md
      - Installation: start/install.md
      - Tutorial: start/tutorial.md
      - A tour with Redis clients: start/tour.md
      - Concepts and glossary: start/concepts.md
  - Guides:
      - Client libraries: guides/libraries.md
      - Commands and retries: guides/commits.md
      - Modelling: guides/modelling.md
      - Transactions: guides/transactions.md
      - Tags and conditions: guides/tags.md
      - Projections: guides/projections.md
      - Global order: guides/order.md
      - Consumer groups: guides/groups.md
      - Deadlines and queues: guides/workers.md
      - Deletion and retention: guides/deletion.md
      - Personal fields: guides/personal.md
      - Running a service: guides/services.md
      - Correcting a mistake: guides/mistakes.md
      - Redis clients and frameworks: guides/clients.md
      - Go: guides/go.md
      - Connecting a Redis client: guides/connecting.md
      - Migration: guides/moving.md
  - Operate:
      - Production: operate/production.md
      - Clusters and zones: operate/cluster.md
      - Security: operate/security.md
      - Continuous backup: operate/archive.md
      - S3 and other storages: operate/s3.md
      - Backup and restore: operate/backup.md
      - Monitoring: operate/monitoring.md
      - Troubleshooting: operate/troubleshooting.md
      - Upgrading: operate/upgrading.md
  - Reference:
      - Commands: reference/commands.md
      - Libraries: reference/libraries.md
      - Read models: reference/read-models.md
      - Commits, checkpoints and tickets: reference/commits.md
      - MULTI and EXEC: reference/transactions.md
      - Queries: reference/queries.md
      - Groups and schedules: reference/groups.md
      - Deletion: reference/deletion.md
      - Personal fields: reference/personal.md
      - Subscriptions: reference/subscriptions.md
      - Redis compatibility: reference/redis.md
      - Coming from another store: reference/other-stores.md
      - Failover settings: reference/failover.md
      - What a rescue changes: reference/rescue.md
      - Writing an adapter: reference/adapters.md
      - Command line: reference/command-line.md
      - Configuration: reference/configuration.md
      - Metrics: reference/metrics.md
      - Performance: reference/performance.md
  - Internals:
      - Replication: internals/replication.md
      - Design decisions: internals/decisions.md
      - Mechanisms: internals/mechanisms.md
      - The archive's format: internals/archive-format.md
