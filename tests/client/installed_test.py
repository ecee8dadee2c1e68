#!/usr/bin/env python3
"""Installs the libraries into a temporary place, and builds and runs programs against them: by CMake's find_package and
by pkg-config.

    installed_test.py client|server --cmake cmake --build BUILD --cxx g++ --cc gcc

`client` is the client in C++ and in C; `server` is a member embedded in a program, installed beside the client.
"""

import argparse
import concurrent.futures
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import textwrap

TESTS = pathlib.Path(__file__).resolve().parents[1]


def run(*argv, fails=False, **more):
    done = subprocess.run([str(a) for a in argv], capture_output=True, text=True, timeout=300, check=False, **more)
    if (done.returncode != 0) != fails:
        sys.exit(f"{' '.join(map(str, argv))} ended with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stderr if fails else done.stdout


class Prefix:
    """What is installed, and how programs are built with it."""

    def __init__(self, place, options):
        self.place, self.options = place, options
        self.path = place / "prefix"
        self.install("client")
        self.lib = next(self.path.glob("lib*/**/libkv_client.a")).parent
        self.env = {**os.environ, "PKG_CONFIG_PATH": str(self.lib / "pkgconfig"), "LD_LIBRARY_PATH": str(self.lib)}

    def install(self, component):
        run(self.options.cmake, "--install", self.options.build, "--component", component, "--prefix", self.path)

    def for_asio(self):
        """What only programs that have Boost include."""
        return self.path.glob("include/kv/client/asio/*.h")

    def check_headers(self):
        """Each header includes what it needs, but neither gRPC nor the source tree."""
        for header in sorted(set(self.path.glob("include/kv/**/*.h")) - set(self.for_asio())):
            read = run(self.options.cxx, "-std=c++20", "-M", "-x", "c++", "-I", self.path / "include", header).split()
            strange = [f for f in read if any(s in f for s in ("grpc", "protobuf", "absl", "rocksdb", "boost", "/src/"))]
            if strange:
                sys.exit(f"{header} includes {strange}")

    def compile_headers(self, *patterns):
        """Each header compiles by itself, without a warning, with g++ and every clang++ here, in C++20 and C++23.
        Without KVD_TEST_LONG, one compiler gets each header by itself, and the others get all in one file."""
        compilers = [self.options.cxx, *filter(shutil.which, ("clang++", *(f"clang++-{n}" for n in range(15, 30))))]
        headers = sorted(h for pattern in patterns for h in self.path.glob(f"include/kv/{pattern}"))
        if os.environ.get("KVD_TEST_LONG"):
            jobs, for_all = [], headers
        else:
            every = self.place / "every.h"
            every.write_text("".join(f"#include <{h.relative_to(self.path / 'include')}>\n" for h in headers))
            jobs, for_all = [(compilers[-1], "c++20", h) for h in headers], [every]
        jobs += [(cxx, std, h) for cxx in compilers for std in ("c++20", "c++2b") for h in for_all]

        def compile_one(job):
            cxx, standard, header = job
            run(cxx, f"-std={standard}", "-fsyntax-only", "-x", "c++", "-Wall", "-Wextra", "-Wpedantic", "-Wshadow",
                "-Wconversion", "-Werror", "-I", self.path / "include", "-include", header, os.devnull)

        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            list(pool.map(compile_one, jobs))
        print(f"{len(headers)} headers compile by themselves, with {' '.join(compilers)}")
        said = run(self.options.cxx, "-std=c++17", "-fsyntax-only", "-x", "c++", "-I", self.path / "include",
                   self.path / "include/kv/client/async.h", fails=True)
        if "needs C++20" not in next(line for line in said.split("\n") if "error" in line):
            sys.exit(f"An older C++ gets another message:\n{said}")

    def configure(self, source, build="cmake", **more):
        return run(self.options.cmake, "-S", source, "-B", self.place / build, "-G", "Ninja",
                   f"-DCMAKE_PREFIX_PATH={self.path}", f"-DCMAKE_CXX_COMPILER={self.options.cxx}",
                   f"-DCMAKE_C_COMPILER={self.options.cc}", f"-DPROTO={TESTS.parent / 'proto'}", **more)

    def build(self, build="cmake"):
        run(self.options.cmake, "--build", self.place / build, "-j2")

    def compile(self, package, compiler, *argv):
        flags = run("pkg-config", "--cflags", "--libs", package, env=self.env).split()
        run(*compiler, *argv, *flags)

    def expect(self, program, wanted):
        said = run(self.place / program, env=self.env)
        if said != wanted:
            sys.exit(f"{program} said {said!r}, not {wanted!r}")
        print(f"{program}: built and run")


def first_program_of_the_page(prefix, options):
    """It compiles as it is printed."""
    page = (TESTS.parent / "docs/client.md").read_text(encoding="utf-8")
    program = textwrap.dedent(re.search(r"\n\n((?: {4}.*\n|\n)+)", page)[1])
    if "int main()" not in program:
        sys.exit(f"docs/client.md begins with no program:\n{program}")
    run(options.cxx, "-std=c++20", "-fsyntax-only", "-Wall", "-Wextra", "-Werror", "-I", prefix.path / "include", "-x", "c++",
        "-", input=program)
    print("the first program of docs/client.md compiles")


def client(prefix, options):
    source = TESTS / "client/installed"
    first_program_of_the_page(prefix, options)
    prefix.check_headers()
    prefix.compile_headers("**/*.h")
    prefix.configure(source)
    prefix.build()
    prefix.configure(source / "c", "c")
    prefix.build("c")
    prefix.compile("kv-client", [options.cxx, "-std=c++20"], source / "program.cc", "-o", prefix.place / "pc_cpp")
    prefix.compile("kv", [options.cc], source / "program.c", "-o", prefix.place / "pc_c")
    for program in ("cmake/in_cpp", "cmake/in_c", "c/only_c", "pc_cpp", "pc_c"):
        prefix.expect(program, "Unavailable\n")


def server(prefix, options):
    source = TESTS / "embed/installed"
    said = prefix.configure(source, fails=True)
    if '"server" is not installed' not in said:
        sys.exit(f"find_package() says nothing of the component that is missing:\n{said}")
    prefix.install("embed")
    prefix.check_headers()
    prefix.compile_headers("embed/*.h", "base/log.h")
    prefix.configure(source)
    prefix.build()
    prefix.compile("kv-server", [options.cxx, "-std=c++20"], source / "program.cc", "-o", prefix.place / "pc")
    for program in ("cmake/embedding", "pc"):
        prefix.expect(program, "m1, m2 and m3 have hello\nstopped\n")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("package", choices=("client", "server"))
    for name in ("cmake", "build", "cxx", "cc"):
        parser.add_argument(f"--{name}", required=True)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="client_installed.") as name:
        test = {"client": client, "server": server}[options.package]
        test(Prefix(pathlib.Path(name), options), options)


if __name__ == "__main__":
    main()
