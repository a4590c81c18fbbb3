# The tarball: programs that are linked statically with Debian's libraries. Sourced after common.sh, debian.sh and
# profile.sh, by deploy/package and deploy/release.
# shellcheck shell=bash disable=SC2154 # root and release_options come with common.sh

# apt_sources FOLDER ARGUMENT...: apt-get in that folder, for the source packages of this machine's Debian. The
# machine's own settings of apt stay as they are.
apt_sources() {
    local folder=$1
    shift
    env -C "$folder" apt-get -q -o Dir::Etc::SourceList="$folder/apt/list" -o Dir::Etc::SourceParts=- \
        -o Dir::State::Lists="$folder/apt/lists" -o Dir::Cache="$folder/apt" "$@"
}

# list_sources FOLDER LOG: prepares that folder for apt_sources.
list_sources() {
    local suite mirror security line='deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]'
    suite=$(. /etc/os-release && echo "$VERSION_CODENAME")
    [[ -n $(repository Debian) ]] || run "apt-get update" "$2" apt update
    mirror=$(repository Debian)
    security=$(repository Debian-Security)
    [[ -n $mirror ]] || fail "the tarball needs Debian's source packages, but apt has no mirror of Debian"
    mkdir -p "$1/apt/lists/partial"
    {
        echo "$line $mirror $suite main"
        echo "$line $mirror $suite-updates main"
        [[ -z $security ]] || echo "$line $security $suite-security main"
    } >"$1/apt/list"
    run "listing Debian's source packages" "$2" apt_sources "$1" update
}

# Debian has no static ISA-L.
build_libisal() {
    make -C "$1" -f Makefile.unx -j "${JOBS:-$(nproc)}" lib units=crc && cp "$1/bin/isa-l.a" "$2"
}

# Debian's static libcurl needs Kerberos, which exists only as shared libraries. This one has HTTP and HTTPS, and takes
# the CA certificates that OpenSSL finds.
build_curl() {
    (cd "$1" && ./configure CFLAGS='-O2 -fstack-protector-strong' CPPFLAGS=-D_FORTIFY_SOURCE=2 --disable-shared \
        --disable-dependency-tracking --with-openssl --with-ca-fallback --without-ca-{bundle,path} \
        --without-{brotli,libgsasl,libidn2,libpsl,librtmp,libssh2,nghttp2,zlib,zstd} \
        --disable-{alt-svc,cookies,dict,doh,file,ftp,gopher,hsts,imap,ldap,ldaps,manual,mqtt,netrc,ntlm} \
        --disable-{pop3,rtsp,smb,smtp,telnet,tftp}) &&
        make -C "$1/lib" -j "${JOBS:-$(nproc)}" && cp "$1/lib/.libs/libcurl.a" "$2"
}

# from_source PACKAGE LIBRARIES SOURCES LOG: LIBRARIES/PACKAGE.a, with its .version and .copyright. It is built again
# when Debian has another version, or this file has changed.
from_source() {
    local name=$1 made=$2/$1 sources=$3 log=$4 version
    run "fetching the source of $name" "$log" apt_sources "$sources" source --only-source --download-only "$name"
    version=$(sed -n '/^Version: /{s///p;q}' "$sources/$name"_*.dsc)
    if [[ $made.version -nt ${BASH_SOURCE[0]} && $(<"$made.version") == "$version" ]]; then
        return
    fi
    run "unpacking $name" "$log" dpkg-source --extract "$sources/$name"_*.dsc "$sources/$name"
    run "building $name $version" "$log" "build_$name" "$sources/$name" "$made.a"
    cp "$sources/$name/debian/copyright" "$made.copyright"
    echo "$version" >"$made.version"
}

# describe LIBRARIES NAME LINKER-ARGUMENT...: for pkg-config, in place of the machine's own description.
describe() {
    printf 'Name: %s\nDescription: static\nVersion: %s\nLibs: %s\n' \
        "$2" "$(pkg-config --modversion "$2")" "${*:3}" >"$1/$2.pc"
}

# static_libraries LIBRARIES WORK: what Debian's packages lack for a static link.
static_libraries() {
    local libraries=$1 sources=$2/sources log=$2/log
    mkdir -p "$libraries"
    list_sources "$sources" "$log"
    from_source libisal "$libraries" "$sources" "$log"
    from_source curl "$libraries" "$sources" "$log"
    # GnuTLS calls p11-kit, which exists only as a shared library, for keys on smart cards. The console gives it PEM.
    nm --undefined-only "$(gcc -print-file-name=libgnutls.a)" 2>/dev/null |
        awk '$2 ~ /^p11_kit_/ && !seen[$2]++ { print "void " $2 "(void) { __builtin_abort(); }" }' |
        gcc -x c -c -o "$2/no-p11-kit.o" -
    rm -f "$libraries/no-p11-kit.a"
    ar rc "$libraries/no-p11-kit.a" "$2/no-p11-kit.o"

    describe "$libraries" libisal "$libraries/libisal.a"
    describe "$libraries" libcurl "$libraries/curl.a" -lssl -lcrypto
    describe "$libraries" libuv "$(pkg-config --libs libuv-static)"
    describe "$libraries" libmicrohttpd -l{microhttpd,gnutls,hogweed,nettle,gmp,tasn1,idn2,unistring} \
        "$libraries/no-p11-kit.a"
}

# add_licence FOLDER LIBRARIES ARCHIVE: adds that archive's copyright file, and prints its line of VERSIONS.
add_licence() {
    local folder=$1 libraries=$2 archive=$3 owner name version
    if [[ $archive == "$libraries"/* ]]; then
        name=$(basename "$archive" .a)
        version=$(<"$libraries/$name.version")
        cp "$libraries/$name.copyright" "$folder/"
    elif owner=$(dpkg-query --search "$(realpath "$archive")" 2>/dev/null); then
        # shellcheck disable=SC2016 # dpkg-query fills these in
        read -r name version < <(dpkg-query -W -f '${source:Package} ${source:Version}\n' "${owner%%:*}")
        cp "/usr/share/doc/${owner%%:*}/copyright" "$folder/$name.copyright"
    elif [[ $archive =~ /gcc/[^/]+/([0-9.]+)/libgcc(_eh)?\.a$ ]]; then # The compiler needn't be Debian's.
        version=${BASH_REMATCH[1]}
        name=gcc-${version%%.*}
        cp "$root/deploy/tarball-libgcc.txt" "$folder/$name.copyright"
    else
        fail "the programs contain $archive, whose licence is unknown: link with Debian's build of that library"
    fi
    echo "$name=$version"
}

# add_licences FOLDER LIBRARIES MAP...: the copyright file and the version of each library that the linker has used.
add_licences() {
    local folder=$1 libraries=$2 archive
    shift 2
    mkdir -p "$folder"
    cp -RL /usr/share/common-licenses "$folder/"
    cp "$root/deploy/tarball-libraries.txt" "$folder/README"
    while read -r archive; do
        [[ $archive == */no-p11-kit.a ]] || add_licence "$folder" "$libraries" "$archive"
    done < <(sed -n 's|^\(/[^(]*\.a\)(.*|\1|p' "$@" | sort -u) >"$folder/VERSIONS"
    sort -u -o "$folder/VERSIONS" "$folder/VERSIONS"
}

# make_tarball FOLDER WORK
make_tarball() {
    local to=$1 work=$2 dir=$root/build/tarball/programs libraries=$root/build/tarball/libraries
    local name tree doc program links
    need_packages profile tarball
    static_libraries "$libraries" "$work"
    # nng is found without pkg-config, and may need Mbed TLS. With %, each program gets a map of its own.
    links='-static-pie -Wl,--undefined=portable_start,-Map=% -lmbedtls -lmbedx509 -lmbedcrypto'
    run "building the programs twice, the second time with a profile" "$work/log" \
        build_with_profile "$dir" "$links" "${release_options[@]}" --prefix=/usr/local --libdir=lib -Dtests=disabled \
        -Db_pie=false -Dprefer_static=true -Dpkg_config_path="$libraries"
    run "meson install" "$work/log" meson install -C "$dir" --no-rebuild --strip --destdir "$work/installed"

    name=sierradb-$(meson introspect --projectinfo "$dir" | sed 's/.*"version": "\([^"]*\)".*/\1/')-linux-$(uname -m)
    tree=$work/$name
    doc=$tree/share/doc/sierradb
    mv "$work/installed/usr/local" "$tree"
    for program in "$tree"/bin/sierradb "$tree"/libexec/sierradb/*; do
        [[ $(readelf --dynamic --program-headers "$program") != *@(NEEDED|INTERP)* ]] ||
            fail "${program##*/} isn't linked statically"
    done
    install -D -t "$doc" -m 644 "$root"/{LICENSE,CHANGELOG.md,deploy/sierradb.example.yaml}
    add_licences "$doc/libraries" "$libraries" "$dir"/*/sierradb*.map
    tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mode=u+w,go-w,a+rX \
        --mtime="@${SOURCE_DATE_EPOCH:-$(date +%s)}" -c "$name" | gzip -9n >"$work/tarball"
    install -m 644 "$work/tarball" "${to%/}/$name.tar.gz"
    say "made ${to%/}/$name.tar.gz"
}
