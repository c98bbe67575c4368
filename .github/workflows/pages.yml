# Publishes the playground to GitHub Pages on every push to main. To enable it, choose "GitHub Actions" as the source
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
      - uses: actions/checkout@v4
      - run: rustup toolchain install stable --profile minimal --target wasm32-wasip1 && rustup default stable
      - run: crates/teach/lessons/src/playground/build playground
      - uses: actions/upload-pages-artifact@v4
        with:
          path: playground
  deploy:
    needs: build
    runs-on: ubuntu-latest
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v4
