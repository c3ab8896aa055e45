# Pushing a tag such as v0.2.0 publishes the images, the OCI Helm chart, and a GitHub release with the archives and the npm package.
name: Release
on:
  push:
    tags: ['v[0-9]+.[0-9]+.[0-9]+']
permissions:
  contents: read
env:
  REGISTRY: ghcr.io
jobs:
  audit:
    uses: ./.github/workflows/audit.yml
  tests:
    uses: ./.github/workflows/ci.yml
  release:
    needs: [audit, tests]
    permissions:
      contents: write
      packages: write
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - name: Verify that the tag matches the package and chart versions
        run: |
          version="${GITHUB_REF_NAME#v}"
          test "$(node -p "require('./package.json').version")" = "$version"
          grep -qx "version: $version" charts/dht/Chart.yaml
          grep -qx "appVersion: \"$version\"" charts/dht/Chart.yaml
          awk -v v="$version" '/^## /{is=index($0, "## " v)==1; next} is' CHANGELOG.md > "$RUNNER_TEMP/notes.md"
          test -s "$RUNNER_TEMP/notes.md"
          echo "VERSION=$version" >> "$GITHUB_ENV"
          echo "OWNER=${GITHUB_REPOSITORY_OWNER,,}" >> "$GITHUB_ENV"
      - uses: actions/setup-node@v5
        with:
          node-version-file: .nvmrc
          package-manager-cache: false
      - name: Build the archives and the npm package
        run: npm ci && npm run package -- --output "$RUNNER_TEMP/release"
      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ${{ env.REGISTRY }}
          username: ${{ github.actor }}
          password: ${{ secrets.GITHUB_TOKEN }}
      - uses: docker/build-push-action@v6
        with:
          context: .
          platforms: linux/amd64,linux/arm64
          push: true
          provenance: true
          sbom: true
          tags: ${{ env.REGISTRY }}/${{ env.OWNER }}/dht:${{ env.VERSION }}
          build-args: SOURCE_REVISION=${{ github.sha }}
      - uses: docker/build-push-action@v6
        with:
          context: .
          target: minio-compat
          platforms: linux/amd64,linux/arm64
          push: true
          provenance: true
          sbom: true
          tags: ${{ env.REGISTRY }}/${{ env.OWNER }}/dht:${{ env.VERSION }}-minio-compat
          build-args: SOURCE_REVISION=${{ github.sha }}
      - uses: azure/setup-helm@v4
      - name: Publish the chart with the released image as its default
        run: |
          sed -i "s|^  registry: \"\"$|  registry: $REGISTRY|; s|^  repository: dht$|  repository: $OWNER/dht|" charts/dht/values.yaml
          grep -qx "  registry: $REGISTRY" charts/dht/values.yaml
          grep -qx "  repository: $OWNER/dht" charts/dht/values.yaml
          helm package charts/dht --destination "$RUNNER_TEMP"
          echo "$TOKEN" | helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin
          helm push "$RUNNER_TEMP/dht-$VERSION.tgz" "oci://$REGISTRY/$OWNER/charts"
        env:
          TOKEN: ${{ secrets.GITHUB_TOKEN }}
      - name: Publish the release notes and files
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --title "$VERSION" --notes-file "$RUNNER_TEMP/notes.md" "$RUNNER_TEMP"/release/*
        env:
          GH_TOKEN: ${{ github.token }}
