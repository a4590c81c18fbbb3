"""The packages as a new user gets them: built by their READMEs from the source alone, and put into empty projects."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import doc_tables
import pytest
import tidy
from sierradb.testing import temporary_node
from support.node import build_dir, wait_for
from support.timing import RUN_DEADLINE_S

PROGRAMS = Path(build_dir(), "supervisor")
GUIDE = "docs/guides/libraries.md"
TSC = "npx tsc --strict --module node16 --target es2022 "
CLASSPATH = "mvn -B -q compile org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies"
JAVA = "java -cp 'target/classes:target/dependency/*' "
POM = """<project><modelVersion>4.0.0</modelVersion>{parent}
<groupId>org.example</groupId><artifactId>shop</artifactId><version>1</version>
<properties><maven.compiler.source>17</maven.compiler.source><maven.compiler.target>17</maven.compiler.target>
</properties><dependencies>{dependencies}</dependencies><build><plugins>{plugins}</plugins></build></project>"""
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
    """Has only what a clone would have."""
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


def test_typescript_s_guide(node_project):
    write(node_project / "guide.mts", printed(GUIDE, "ts").body)
    run(f"{TSC} guide.mts; node guide.mjs", node_project)


def test_node_exits_without_close_and_leaves_nothing(node_project, tmp_path_factory):
    scratch = tmp_path_factory.mktemp("s")
    write(node_project / "open.cjs", """require("sierradb/testing").temporaryNode().then(async ({ url }) => {
        const db = new (await import("sierradb")).Client(url);
        await db.append({ stream: "a", type: "E" });
        console.log(db instanceof require("sierradb").Client); })""")
    assert run("node open.cjs", node_project, TMPDIR=str(scratch)) == "true\n"
    wait_for("its node is gone", lambda: not list(scratch.iterdir()))


def test_an_older_ioredis_is_named(node_project, checkout, tmp_path):
    write(tmp_path / "package.json", json.dumps({"overrides": {"ioredis": "5.11.1"}}))
    run(f"npm install {checkout}/clients/typescript/*.tgz", tmp_path)
    said = run("node -e 'new (require(`sierradb`).Client)'", tmp_path, fails=True)
    assert "ioredis 6.2 or newer, but has got 5.11.1" in said


def test_java_s_readme_and_guide(dependencies, url, tmp_path):
    example = printed("clients/java/README.md", "java")
    write(tmp_path / "pom.xml", POM.format(
        parent="", dependencies=dependencies + element("dependency", "org.junit.jupiter", "junit-jupiter", "5.14.5"),
        plugins=element("plugin", "org.apache.maven.plugins", "maven-surefire-plugin", "3.6.1")))
    write(tmp_path / "src/main/java/Shop.java", example.body.replace("redis://localhost:9090", url))
    write(tmp_path / "src/test/java/WalletTest.java", printed(GUIDE, "java").body)
    assert run(f"{CLASSPATH}; {JAVA} Shop; {JAVA} Shop", tmp_path) == 2 * example.output
    assert "Tests run: 1, Failures: 0, Errors: 0, Skipped: 0" in run("mvn -B test", tmp_path)
    for wrong in "new OrderPlaced(17)", '"tea"':
        write(tmp_path / "Shop.java", example.body.replace('new OrderPlaced("tea")', wrong))
        assert "incompatible" in run("javac -cp 'target/dependency/*' Shop.java", tmp_path, fails=True)


def test_spring_boot_4(dependencies, url, tmp_path):
    example = printed("clients/java/README.md", "java")
    write(tmp_path / "pom.xml", POM.format(
        parent=element("parent", BOOT, "spring-boot-starter-parent", "4.2.0"),
        dependencies=re.sub(".*Spring Boot 4.*", "", dependencies) + element("dependency", BOOT, "spring-boot-starter"),
        plugins=element("plugin", BOOT, "spring-boot-maven-plugin")))
    write(tmp_path / "src/main/java/shop/Application.java", APPLICATION)
    write(tmp_path / "src/main/java/shop/Shop.java",
          "package shop;" + example.body.replace("redis://localhost:9090", url))
    assert run(f"mvn -B -q package; java -jar target/shop-1.jar {url}", tmp_path).endswith(example.output)


def test_spring_boot_3_needs_a_newer_jedis_but_no_jackson(dependencies, tmp_path, tmp_path_factory):
    """The program closes neither its client nor its node."""
    scratch = tmp_path_factory.mktemp("s")
    write(tmp_path / "pom.xml", POM.format(parent=element("parent", BOOT, "spring-boot-starter-parent", "3.5.16"),
                                           dependencies=dependencies.rpartition("<dependency>")[0], plugins=""))
    write(tmp_path / "src/main/java/Raw.java", RAW)
    program = f"{JAVA} -Djava.io.tmpdir={scratch} Raw"
    assert "Jedis 7.5 or newer, but has got 6.0.0" in run(f"{CLASSPATH}; {program}", tmp_path, fails=True)
    shutil.rmtree(tmp_path / "target")
    assert run(f"{CLASSPATH} -Djedis.version=7.5.3; {program}", tmp_path) == "{n=1}\n"
    wait_for("its nodes are gone", lambda: not list(scratch.iterdir()))


@pytest.mark.parametrize("first", [0, 1], ids=["typescript", "java"])
def test_the_school_and_the_other_one_s_report(checkout, url, first):
    folder, blocks = checkout / "examples/school", doc_tables.snippets("examples/school/README.md")
    other = blocks[1 - first].body.strip() + (" report" if first else " -Dexec.args=report")
    run("rm -f */report.json", folder)
    assert run(blocks[first].body, folder, SIERRADB_URL=url).endswith(blocks[1].output)
    assert run(other, folder, SIERRADB_URL=url).splitlines()[-1] == blocks[1].output.splitlines()[-1]
