name: Toolchain
description: Adds micromamba, GCC 16, CMake 4.4 and Node.js 26 to a Debian 12 container.

runs:
  using: composite
  steps:
    - name: Install what the tools below need
      shell: bash
      run: apt-get install -y --no-install-recommends libatomic1 libc6-dev
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    - name: Install GCC and CMake
      shell: bash
      run: |
        .github/actions/toolchain/install.sh /opt/toolchain
        echo /opt/toolchain/bin >>"$GITHUB_PATH"
        # Programs of GCC 16 need its libstdc++ and sanitizers.
        echo /opt/toolchain/gcc/tree/lib >/etc/ld.so.conf.d/00-gcc.conf
        ldconfig
    - uses: actions/setup-node@v7
      with:
        node-version: 26
