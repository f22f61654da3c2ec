name: Tools
description: Installs the releases of Java, Maven, Python and Node.js that the tests need, because Debian's are too old.

runs:
  using: composite
  steps:
    - uses: actions/setup-node@v6
      with:
        node-version-file: e2e/compat/node/package.json
    - id: java
      uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: "25"
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    # The machines that the tests boot see only /usr of this one, so Java must be there.
    - name: Move Java below /usr
      shell: bash
      run: |
        mkdir -p /usr/lib/jvm
        cp -a '${{ steps.java.outputs.path }}/.' /usr/lib/jvm/temurin-25
        echo JAVA_HOME=/usr/lib/jvm/temurin-25 >>"$GITHUB_ENV"
        echo /usr/lib/jvm/temurin-25/bin >>"$GITHUB_PATH"
    - name: Install Maven
      shell: bash
      env:
        VERSION: 3.10.3
      run: |
        curl -fsSL "https://archive.apache.org/dist/maven/maven-3/$VERSION/binaries/apache-maven-$VERSION-bin.tar.gz" | tar -xz -C /opt
        echo "/opt/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
    # The builds of actions/setup-python are for Ubuntu.
    - name: Install Python
      shell: bash
      run: |
        micromamba create -qy -p /opt/python -c conda-forge --override-channels "python=$(<.python-version)"
        ln -s /opt/python/bin/python3 /usr/local/bin/python3
