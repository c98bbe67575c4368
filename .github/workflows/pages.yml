# Publishes the site to GitHub Pages on every push to main. To enable it, choose "GitHub Actions" as the source
# under Pages in the repository settings.
name: pages
on:
  push:
    branches: [main]
  workflow_dispatch:
permissions:
  contents: read
  pages: write
  id-token: write
concurrency:
  group: pages
  cancel-in-progress: true
jobs:
  build:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version-file: package.json
      - run: rustup update stable && rustup default stable
      - run: cargo install --locked mdbook@0.5.4
      - run: docs/site/build target/site
      - uses: actions/upload-pages-artifact@v5
        with:
          path: target/site
  deploy:
    needs: build
    runs-on: ubuntu-latest
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5
