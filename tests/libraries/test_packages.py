"""Tests the TypeScript and Java packages as a new user gets them. They are built from the source alone, by the commands
in their READMEs, and installed into empty projects. There the examples of the READMEs, the guides and examples/school
must compile, and print what the documents show.

A snippet is a fenced block of a document, with its `body` and the `output` shown below it. A tab is one of the three
languages' forms of an example. `Page.run` runs a snippet, and asserts that it prints that output."""

import base64
import http.server
import os
import re
import signal
import subprocess
import threading
from pathlib import Path

import doc_tables
import pytest
import tidy
from sierradb import Client, NewEvent, Personal
from sierradb.testing import temporary_node
from support.guides import guides
from support.node import ROOT, Node, build_dir, wait_for
from support.page import OWN_NODES, Page
from support.timing import RUN_DEADLINE_S

PROGRAMS = Path(build_dir(), "supervisor")
REFERENCE = "docs/reference/libraries.md"
GUIDES = [guide for guide in guides() if any(one.is_tab for one in guide.snippets())]
TSC = "npx tsc --strict --module nodenext --target es2022 "
PNPM = "pnpm@12.32.0"
CLASSPATH = "mvn -B -q compile org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
JAVA = "java -cp 'target/classes:target/dependency/*' "
POM = """<project><modelVersion>4.0.0</modelVersion>{parent}
<groupId>org.example</groupId><artifactId>shop</artifactId><version>1</version>
<properties><maven.compiler.source>25</maven.compiler.source><maven.compiler.target>25</maven.compiler.target>
</properties><dependencies>{dependencies}</dependencies><build><plugins>{plugins}</plugins></build></project>"""
CODEC_TEST = "src/test/java/io/sierradb/suite/JsonCodecTest.java"
BOOT = "org.springframework.boot"
APPLICATION = """package shop;
import io.sierradb.*;
import org.springframework.boot.*;
import org.springframework.context.annotation.Bean;

@org.springframework.boot.autoconfigure.SpringBootApplication
public class Application {
  @Bean Client<Payload> db(ApplicationArguments urls) { return Client.builder(urls.getSourceArgs()).build(Codec.RAW); }
  @Bean CommandLineRunner runner(Client<Payload> db) { return args -> { db.ping(); Shop.main(args); }; }
  public static void main(String[] urls) { SpringApplication.run(Application.class, urls); }
}"""
RAW = """import io.sierradb.*;
public class Raw {
  public static void main(String[] args) throws Exception {
    var db = Client.builder(io.sierradb.testing.TemporaryNode.start(java.util.Map.of()).url()).build(Codec.RAW);
    db.append(NewEvent.of("a", new Payload("E", new byte[1])).withMetadata(Metadata.of(java.util.Map.of("n", 1))));
    System.out.println(db.read("a").toList().get(0).metadata().asMap());
  }
}"""


def run(script, folder, fails=False, **variables):
    environment = os.environ | {"PATH": f"{PROGRAMS}:{os.environ['PATH']}", "MAVEN_OPTS": "-XX:TieredStopAtLevel=1"}
    done = subprocess.run(["bash", "-ec", script], cwd=folder, env=environment | variables, capture_output=True,
                          text=True, timeout=RUN_DEADLINE_S, check=False)
    assert (done.returncode != 0) == fails, done.stdout + done.stderr
    return re.sub(r"\x1b\[\d*m", "", done.stdout + done.stderr * fails)


def printed(document, language):
    """Returns the document's first snippet in this language."""
    return next(one for one in doc_tables.snippets(document) if one.language == language)


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def element(name, group, artifact, version=None):
    version = f"<version>{version}</version>" if version else ""
    return f"<{name}><groupId>{group}</groupId><artifactId>{artifact}</artifactId>{version}</{name}>"


@pytest.fixture
def url():
    with temporary_node(PROGRAMS / "sierradb", deletion_within_ms=2000) as made:
        yield made


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    """Returns a copy of the libraries that has only what a clone would have."""
    folder = tmp_path_factory.mktemp("checkout")
    for name in tidy.files():
        if name.startswith(("clients/", "examples/school/")):
            write(folder / name, doc_tables.read(name))
    return folder


@pytest.fixture(scope="module")
def node_project(checkout, tmp_path_factory):
    folder = tmp_path_factory.mktemp("project")
    install = printed("clients/typescript/README.md", "sh").body.replace("CHECKOUT", str(checkout))
    run(f"npm init -y\n{install}npm install typescript@7.1.2", folder)
    return folder


@pytest.fixture(scope="module")
def dependencies(checkout):
    run(printed("clients/java/README.md", "sh").body.replace("CHECKOUT", str(checkout)), checkout)
    return printed("clients/java/README.md", "xml").body


@pytest.fixture(scope="module")
def ts_runner(node_project):
    """Returns the command that the libraries' guide prints. Node.js replaces its shell, so that Page.run can end it,
    and runs in the page's folder, whose files an example may read."""
    run("npm install @electric-sql/pglite@0.6.4", node_project)
    command = re.search(r"`(npx tsc .*?)`", doc_tables.read("docs/guides/libraries.md"))[1]
    command = command.replace("&& node ", f'&& cd "$OLDPWD" && exec node {node_project}/')
    return ["bash", "-ec", f"cd {node_project}; cp {{}} example.mts; {command}"]


@pytest.fixture(scope="module")
def java_runner(dependencies, tmp_path_factory):
    """Returns a command for Page.run. Without a provider, SLF4J would add a warning to the output."""
    folder = tmp_path_factory.mktemp("guides")
    more = element("dependency", "com.h2database", "h2", "2.6.260") + \
        element("dependency", "org.slf4j", "slf4j-nop", "2.0.20")
    write(folder / "pom.xml", POM.format(parent="", dependencies=dependencies + more, plugins=""))
    run(CLASSPATH, folder)
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{folder}/target/dependency/*", "{}"]


@pytest.mark.parametrize("guide", GUIDES, ids=lambda guide: guide.name)
@pytest.mark.parametrize("language", ["ts", "java"])
def test_the_tabs_of_a_guide(language, guide, tmp_path, request):
    """tests/wire/test_documents.py runs Python's tabs, which must print the same."""
    runner = request.getfixturevalue(f"{language}_runner")
    page, snippets = Page(tmp_path), guide.snippets()
    tabs = [one for one in snippets if one.is_tab]
    assert [one.language for one in tabs] == ["python", "ts", "java"] * (len(tabs) // 3)
    node = Node(tmp_path / "data", page.ports, wait=None if OWN_NODES in guide.text else True)
    try:
        for snippet in snippets:
            if snippet.language == "sh" and not snippet.why_not:
                page.run(snippet)
            elif snippet.is_tab and snippet.language == language:
                assert snippet.output, snippet.place
                page.run(snippet, runner=runner)
    finally:
        page.end()
        node.kill()


@pytest.mark.parametrize("kind", ["m", "c"], ids=["import", "require"])
def test_typescript_s_readme(node_project, url, kind):
    example = printed("clients/typescript/README.md", "ts")
    imports, rest = example.body.replace("redis://localhost:9090", url).split("\n", 1)
    code = imports + (rest if kind == "m" else f"(async () => {{{rest}}})();")
    write(node_project / f"shop.{kind}ts", code)
    assert run(f"{TSC} shop.{kind}ts; node shop.{kind}js; node shop.{kind}js", node_project) == 2 * example.output
    for right, wrong in ('"tea"', "17"), ('"order-17", type: "OrderPlaced"', '"a", type: "Typo"'), (".item", ".price"):
        write(node_project / f"wrong.{kind}ts", code.replace(right, wrong))
        assert "error TS2" in run(f"{TSC} wrong.{kind}ts", node_project, fails=True)


@pytest.mark.parametrize("source", ["git", "folder"])
def test_typescript_from_its_source(url, tmp_path, source):
    """Installs from a git URL and from a folder, neither of which has been built before."""
    origin, project = tmp_path / "origin", tmp_path / "project"
    for name in tidy.files():
        if name.startswith("clients/typescript/"):
            write(origin / name, doc_tables.read(name))
    run("git init -q; git add .; git -c user.name=test -c user.email=test@example.org commit -qm test", origin)
    from_git = [one.body for one in doc_tables.snippets("clients/typescript/README.md") if one.language == "sh"][1]
    install = f"npx --yes {from_git.replace('URL', origin.as_uri()).replace('pnpm', PNPM)}" if source == "git" else \
        f"npm install {origin}/clients/typescript\n"
    example = printed("clients/typescript/README.md", "ts")
    write(project / "shop.mts", example.body.replace("redis://localhost:9090", url))
    compiler = ROOT + "/clients/typescript/node_modules/.bin/tsc"
    said = run(f"npm init -y\n{install}{compiler} --noCheck --module nodenext shop.mts; node shop.mjs", project)
    assert said.endswith(example.output)


def test_typescript_s_reference(node_project):
    write(node_project / "guide.mts", printed(REFERENCE, "ts").body)
    run(f"{TSC} guide.mts; node guide.mjs", node_project)


def test_node_exits_without_close_and_leaves_nothing(node_project, tmp_path_factory):
    scratch = tmp_path_factory.mktemp("s")
    write(node_project / "open.cjs", """require("sierradb/testing").temporaryNode().then(async ({ url }) => {
        const db = new (await import("sierradb")).Client(url);
        await db.append({ stream: "a", type: "E" });
        console.log(db instanceof require("sierradb").Client); })""")
    assert run("node open.cjs", node_project, TMPDIR=str(scratch)) == "true\n"
    wait_for("its node is gone", lambda: not list(scratch.iterdir()))


def test_java_s_readme_and_reference(dependencies, url, tmp_path):
    example = printed("clients/java/README.md", "java")
    write(tmp_path / "pom.xml", POM.format(
        parent="", dependencies=dependencies + element("dependency", "org.junit.jupiter", "junit-jupiter", "6.1.3"),
        plugins=element("plugin", "org.apache.maven.plugins", "maven-surefire-plugin", "3.7.0")))
    write(tmp_path / "src/main/java/Shop.java", example.body.replace("redis://localhost:9090", url))
    write(tmp_path / "src/test/java/WalletTest.java", printed(REFERENCE, "java").body)
    assert run(f"{CLASSPATH}; {JAVA} Shop; {JAVA} Shop", tmp_path) == 2 * example.output
    assert "Tests run: 1, Failures: 0, Errors: 0, Skipped: 0" in run("mvn -B test", tmp_path)
    for wrong in "new OrderPlaced(17)", '"tea"':
        write(tmp_path / "Shop.java", example.body.replace('new OrderPlaced("tea")', wrong))
        assert "incompatible" in run("javac -cp 'target/dependency/*' Shop.java", tmp_path, fails=True)


@pytest.mark.parametrize("version, starter", [
    ("3.5.16", "starter-json"), ("4.0.11", "starter-jackson"), ("4.2.1", "starter")])
def test_spring_boot(dependencies, url, tmp_path, version, starter):
    """Each version chooses another Jackson 3, and the test of the codec shows that all read and write alike. Spring
    Boot 3 has Jackson 2 beside it, and needs the property that the README names."""
    example = printed("clients/java/README.md", "java")
    write(tmp_path / "pom.xml", POM.format(
        parent=element("parent", BOOT, "spring-boot-starter-parent", version),
        dependencies=dependencies + element("dependency", BOOT, f"spring-boot-{starter}")
        + element("dependency", "org.junit.jupiter", "junit-jupiter").replace("</dep", "<scope>test</scope></dep"),
        plugins=element("plugin", BOOT, "spring-boot-maven-plugin")))
    write(tmp_path / "src/main/java/shop/Application.java", APPLICATION)
    write(tmp_path / "src/main/java/shop/Shop.java",
          "package shop;" + example.body.replace("redis://localhost:9090", url))
    write(tmp_path / CODEC_TEST, doc_tables.read(f"clients/java/{CODEC_TEST}"))
    build = "mvn -B package"
    if version.startswith("3."):
        assert "by the property jackson-bom.version" in run(build, tmp_path, fails=True)
        needed = re.search(r"`jackson-bom.version` to ([\d.]+\d)", doc_tables.read("clients/java/README.md"))[1]
        build += f" -Djackson-bom.version={needed}"
    said = run(f"{build}; java -jar target/shop-1.jar {url}", tmp_path)
    assert said.endswith(example.output) and re.search(r"Tests run: [1-9]\d*, Failures: 0, Errors: 0, Skipped: 0", said)


def test_a_jvm_exits_without_close_and_leaves_nothing(dependencies, tmp_path, tmp_path_factory):
    scratch = tmp_path_factory.mktemp("s")
    write(tmp_path / "pom.xml", POM.format(parent="", dependencies=dependencies, plugins=""))
    write(tmp_path / "src/main/java/Raw.java", RAW)
    assert run(f"{CLASSPATH}; {JAVA} -Djava.io.tmpdir={scratch} Raw", tmp_path) == "{n=1}\n"
    wait_for("its nodes are gone", lambda: not list(scratch.iterdir()))


@pytest.fixture
def collector():
    """Yields the URL of a collector of traces, and the bodies that it has got."""
    bodies = []

    class Collector(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            self.connection.settimeout(RUN_DEADLINE_S)
            length = self.headers["Content-Length"]
            chunks = iter(lambda: self.rfile.read(int(self.rfile.readline(), 16) + 2), b"\r\n")
            bodies.append(self.rfile.read(int(length)) if length else b"".join(chunks))
            self.send_response(200)
            self.end_headers()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Collector) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", bodies
        server.shutdown()


@pytest.mark.parametrize("first", [0, 1], ids=["typescript", "java"])
def test_the_school_and_the_other_one_s_report(checkout, url, collector, first, monkeypatch):
    """The README's first two snippets run the example in TypeScript and in Java. One fills the store and sends traces,
    and the other must print the same report from it. As a service, the other must then react to an overdue fee, and
    forget a student whose address is sealed."""
    secret = os.urandom(32)
    monkeypatch.setenv("SCHOOL_SECRET", base64.b64encode(secret).decode())
    folder, blocks = checkout / "examples/school", doc_tables.snippets("examples/school/README.md")
    other, report = blocks[1 - first].body.strip(), blocks[1].output.splitlines()[-1]
    run("rm -rf */report", folder)
    assert run(blocks[first].body, folder, SIERRADB_URL=url, OTEL_EXPORTER_OTLP_ENDPOINT=collector[0]) \
        .endswith(blocks[1].output)
    assert all(name in b"".join(collector[1]) for name in (b"decide wallet", b"process deadline", b"append student"))
    assert run(f"{other} report", folder, SIERRADB_URL=url).splitlines()[-1] == report
    language, command = [("java", "java -jar target/school.jar"), ("typescript", "node dist/main.js")][first]
    with subprocess.Popen([*command.split(), "serve"], cwd=folder / language, env=os.environ | {"SIERRADB_URL": url},
                          stdout=subprocess.PIPE, text=True) as service, Client(url, secrets=[secret]) as db:
        try:
            assert service.stdout.readline() == "serving\n"
            db.append(NewEvent("deadline-eve-art", "FeeOverdue", {"student": "eve", "course": "art"}))
            assert next(db.follow("place-eve-art{school}")).type == "Expired"
            assert [event.data["email"].value for event in db.read("$et-Registered")] == [None]
            db.append(NewEvent("student-eve", "Registered", {"email": Personal("eve", "eve@example.org")}),
                      NewEvent("student-eve", "ForgetRequested", {"student": "eve"}))
            assert next(db.follow("student-eve", 1)).type == "Forgotten"
            assert next(db.read("student-eve")).data["email"].is_forgotten
        finally:
            service.terminate()
        assert service.wait(RUN_DEADLINE_S) in (0, 128 + signal.SIGTERM)
