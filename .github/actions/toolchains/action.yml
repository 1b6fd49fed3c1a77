name: Toolchains
description: Installs the toolchain versions that the project requires, on Linux. rustup selects Rust.
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v7
      with:
        python-version-file: .python-version
    - uses: actions/setup-go@v7
      with:
        go-version-file: sdks/go/go.mod
        cache-dependency-path: sdks/go/go.sum
    - uses: actions/setup-node@v7
      with:
        node-version: "26"
    - uses: actions/setup-java@v6
      with:
        distribution: temurin
        java-version: "25"
    # xtask also uses micromamba, for .NET and other tools.
    - uses: mamba-org/setup-micromamba@v3
    - name: Install CMake, Maven, GCC and Clang's linters, which are too old in the runner's image
      shell: bash
      env:
        MAVEN: 3.10.3
      run: |
        tools=$RUNNER_TEMP/tools
        micromamba create --yes --override-channels --channel conda-forge --prefix "$tools/conda" \
          cmake=4.4 gxx=16 clang-tools=22 clang-format-22
        mkdir "$tools/bin"
        ln -s "$tools"/conda/bin/{cmake,ctest,clang-format-22} "$tools/bin"
        ln -s "$tools/conda/bin/clang-tidy" "$tools/bin/clang-tidy-22"
        # The compilers must find the system's libraries instead of conda's.
        for name in cc gcc c++ g++; do
          printf '#!/bin/sh\nexec %s --sysroot=/ "$@"\n' "$tools/conda/bin/$name" >"$tools/bin/$name"
          chmod +x "$tools/bin/$name"
        done
        mvn --batch-mode --quiet dependency:unpack -DoutputDirectory="$tools" \
          -Dartifact="org.apache.maven:apache-maven:$MAVEN:tar.gz:bin"
        printf '%s\n' "$tools/bin" "$tools/apache-maven-$MAVEN/bin" >>"$GITHUB_PATH"
