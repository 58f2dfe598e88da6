#!/usr/bin/env python3
"""notices.py [PACKAGE...]   prints the licence notices of everything that is compiled into the server.

Each PACKAGE is an installed Debian package whose files are distributed with the server, as in the images.
The output depends only on Cargo.lock, the Rust toolchain and these packages.
"""

import html
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
NOTICE_FILE = re.compile(r"((un)?licen[cs]es?|copying|copyright|notices?|patents|authors)([-_.].*)?", re.IGNORECASE)
# Distinguishes the terms of a licence from a file that only names one.
GRANT = re.compile(
    r"permission is (hereby )?granted|permission to use|redistribution and use|terms and conditions for use",
    re.IGNORECASE,
)
# These crates are published without a licence text. Each offers Apache-2.0, whose text names no copyright holder.
WITHOUT_TEXT = {"asn1-rs-impl", "openraft", "openraft-macros", "openraft-rt", "openraft-rt-tokio", "p12-keystore"}
# These crates are part of mimalloc's repository, and only the copy of its C library has that repository's licence.
OF_MIMALLOC = {"libmimalloc-sys", "mimalloc"}
# Paths with licences that do not apply: of LZ4 only lib/ is compiled, and Zstandard is used under BSD, not the GPL.
UNUSED = {
    "lz4-sys": ("liblz4/contrib/", "liblz4/examples/", "liblz4/programs/", "liblz4/tests/"),
    "zstd-sys": ("zstd/COPYING",),
}
# C files whose first comment is a notice that no licence file repeats.
SOURCE_HEADERS = {
    "lz4-sys": ["liblz4/lib/xxhash.c"],
    "zstd-sys": ["zstd/lib/dictBuilder/divsufsort.c"],
}
INTRODUCTION = """Third-party notices

Drave is licensed under Apache-2.0: see LICENSE. It is distributed with the components below.
Each number in brackets refers to one of the texts that follow the list."""


@dataclass
class Component:
    title: str
    details: dict[str, str]
    # By file name.
    texts: dict[str, str]


def run(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout.strip()


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8")


def crates() -> Iterator[Component]:
    # `cargo metadata` knows the directories, but includes the crates that only the features of tests enable.
    tree = run("cargo", "tree", "--locked", "--package=drave", "--edges=normal", "--prefix=none", "--color=never")
    platform = run("rustc", "--print=host-tuple")
    metadata = json.loads(run("cargo", "metadata", "--locked", "--format-version=1", "--filter-platform", platform))
    packages = {(package["name"], f"v{package['version']}"): package for package in metadata["packages"]}
    for name, version in sorted({tuple(line.split()[:2]) for line in tree.splitlines()}):
        package = packages[name, version]
        if package["id"] not in metadata["workspace_members"]:
            authors = ", ".join(package["authors"])
            details = {"Licence": package["license"], "Authors": authors, "Source": package["repository"]}
            yield Component(f"{name} {package['version']}", details, crate_texts(package))


def crate_texts(package: dict[str, Any]) -> dict[str, str]:
    name, folder = package["name"], Path(package["manifest_path"]).parent
    # Subdirectories contain the licences of vendored code.
    files = [str(path.relative_to(folder)) for path in folder.rglob("*") if is_notice(path)]
    texts = {file: read(folder / file) for file in files if not file.startswith(UNUSED.get(name, ()))}
    if name in OF_MIMALLOC:
        texts["LICENSE"] = read(folder.with_name(f"libmimalloc-sys-{package['version']}") / "mimalloc/LICENSE")
    if not any(GRANT.search(text) for file, text in texts.items() if "/" not in file.removeprefix("LICENSES/")):
        if name not in WITHOUT_TEXT or "Apache-2.0" not in re.split("/| OR ", package["license"] or ""):
            sys.exit(f"notices.py: {folder} has no licence text. If it offers Apache-2.0, add it to WITHOUT_TEXT.")
        texts["Apache-2.0 (the crate includes no text)"] = read(ROOT / "LICENSE")
    for file in SOURCE_HEADERS.get(name, []):
        texts[file] = read(folder / file).partition("*/")[0] + "*/"
    return texts


def is_notice(path: Path) -> bool:
    is_named = bool(NOTICE_FILE.fullmatch(path.name)) or path.parent.name == "LICENSES"
    return is_named and path.suffix != ".rs" and path.is_file()


def standard_library() -> Iterator[Component]:
    folder = Path(run("rustc", "--print=sysroot")) / "share/doc/rust"
    page = folder / "COPYRIGHT-library.html"
    if not page.exists():
        sys.exit(f"notices.py: {page} is missing. Use a toolchain from rustup.")
    own, *sections = read(page).split("<h3>")
    own = own[own.index('<h2 id="longer-version"') : own.index('<h2 id="out-of-tree')]
    lines = html.unescape(re.sub("<[^>]*>", "", own)).splitlines()
    texts = {page.name: "\n".join(line.strip() for line in lines[1:] if line.strip())}
    # The page omits the exception, which applies to compiler_builtins.
    texts |= {path.name: read(path) for path in folder.glob("licenses/*") if path.stem in f"{own} LLVM-exception"}
    yield Component(f"Rust standard library {run('rustc', '--version').split()[1]}", {}, texts)

    # The page lists the crates of all platforms, but only the compiler's page has those that print backtraces.
    sections += read(folder / "COPYRIGHT.html").split("<h3>")[1:]
    libraries = Path(run("rustc", "--print=target-libdir")).glob("*.rlib")
    for name in sorted({path.name.removeprefix("lib").partition("-")[0] for path in libraries}):
        heading = re.compile(rf"\W*{name.replace('_', '[-_]')}-\d")
        if section := next(filter(heading.match, sections), None):
            files = re.findall(r"<summary><code>(.*?)</code>.*?<pre>(.*?)</pre>", section, re.DOTALL)
            texts = {file: html.unescape(text) for file, text in files}
            yield Component(f"{name} (in the Rust standard library)", {}, texts)


def debian_package(name: str) -> Component:
    fields = r"${Version}\t${source:Package} (= ${source:Version})\t${Built-Using}\t${Maintainer}\n"
    # There is a line for each installed architecture, all with the same version.
    line = run("dpkg-query", "--show", f"--showformat={fields}", name).splitlines()[0]
    version, source, linked, maintainer = line.split("\t")
    text = read(Path("/usr/share/doc", name, "copyright"))
    cited = map(Path, re.findall(r"/usr/share/common-licenses/[\w.-]*\w", text))
    details = {"Source package": source, "Statically linked with": linked, "Packaged by": maintainer}
    return Component(f"{name} {version}", details, {"copyright": text} | {path.name: read(path) for path in cited})


def render(components: list[Component]) -> str:
    numbers: dict[str, int] = {}
    entries, texts = [], []
    for component in components:
        if not component.texts:
            sys.exit(f"notices.py: {component.title} has no licence text")
        lines = [component.title, *(f"  {key}: {value}" for key, value in component.details.items() if value)]
        for file, text in sorted(component.texts.items()):
            words = " ".join(text.split())
            if words not in numbers:
                numbers[words] = len(numbers) + 1
                texts.append(f" [{numbers[words]}] ".center(80, "=") + "\n\n" + text.lstrip("\n").rstrip())
            lines.append(f"  [{numbers[words]}] {file}")
        entries.append("\n".join(lines))
    return "\n\n".join([INTRODUCTION, *entries, *texts]) + "\n"


def main() -> None:
    try:
        components = [*crates(), *standard_library(), *map(debian_package, sorted(set(sys.argv[1:])))]
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"notices.py: {error}")
    sys.stdout.buffer.write(render(components).encode())


if __name__ == "__main__":
    main()
