"""The public interface of a source tree, as one line for each item.

    python tests/compat/interface.py TREE > tests/compat/interfaces/COMMIT.txt

records a release. It reads the tree's reference pages, which the tree's own tests compare with its code, and imports
the tree's packages for the rest. It imports nothing of the present tests, so that it runs with the last release.
"""

import contextlib
import dataclasses
import importlib
import inspect
import io
import json
import re
import subprocess
import sys
import typing
from pathlib import Path


def items(tree):
    """Return the items of a tree whose packages are the ones on `sys.path`, without those of templates."""
    readers = settings, commands, node_commands, exit_codes, routes, metrics, events, alerts, queries, library
    readers += rosterctl, scripts, compose_keys, labels, host_folders, programs_in_images, imports_in_images
    readers += checks, findings
    return {item for reader in readers for item in reader(tree)}


def reference(tree, name):
    return tree / "docs" / "reference" / name


def rows(page):
    """Yield the cells of each table row that begins with code, linked code or a number, and the heading above it."""
    heading = ""
    for line in page.read_text(encoding="utf-8").splitlines():
        if line.startswith("#"):
            heading = line.strip("#`[] ")
        elif re.match(r"\| (\[`|[`0-9])", line):
            yield heading, [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]]


def spans(cell):
    return re.findall("`([^`]+)`", cell)


def settings(tree):
    for section, cells in rows(reference(tree, "settings.md")):
        key = f"{section}.{spans(cells[0])[0]}"
        yield f"setting {key}"
        yield from (f"setting {key} {word}" for word in spans(cells[1]) if word.startswith('"'))
        yield from (f"variable {name}" for name in spans(cells[-1]) if name.startswith("ROSTERD_"))
        if not section.startswith(("services", "declared")):
            yield f"variable {importlib.import_module('rosterd.settings.load').variable_of(key)}"


def commands_below(path, command):
    yield f"command {path}"
    for parameter in command.params:
        yield from (f"command {path} {flag}" for flag in parameter.opts if flag.startswith("-"))
    for name, subcommand in getattr(command, "commands", {}).items():
        yield from commands_below(f"{path} {name}", subcommand)


def commands(_tree):
    return commands_below("rosterd", importlib.import_module("rosterd.cli").app)


def node_commands(tree):
    def usage(*words):
        printed = io.StringIO()
        with contextlib.redirect_stdout(printed), contextlib.suppress(SystemExit):
            importlib.import_module("haproxy.node.node_command").main([*words, "--help"])
        return printed.getvalue()

    if (tree / "haproxy" / "node" / "node_command.py").exists():
        for name in re.findall(r"^ {4}([a-z]+)\b", usage(), re.MULTILINE):
            yield f"command rosterd-node {name}"
            flags = re.findall(r"--[a-z-]+", usage(name).partition("\n\n")[0])
            yield from (f"command rosterd-node {name} {flag}" for flag in flags)


def exit_codes(tree):
    for _, cells in rows(reference(tree, "exit-codes.md")):
        if cells[0].isdigit():
            yield f"exit-code {cells[0]}"
            yield from (f"exit-code {cells[0]} {kind}" for kind in spans(cells[1]))


def routes(tree):
    document = json.loads((tree / "daemon" / "rosterd" / "admin" / "openapi.json").read_text(encoding="utf-8"))

    def fields(route, path, schema):
        if "$ref" in schema:
            schema = document["components"]["schemas"][schema["$ref"].rpartition("/")[2]]
        for option in schema.get("anyOf", ()):
            yield from fields(route, path, option)
        if "items" in schema:
            yield from fields(route, f"{path}[]", schema["items"])
        for name, each in schema.get("properties", {}).items():
            yield from fields(route, f"{path}.{name}", each)
        if path and schema.get("type") not in {None, "null", "array", "object"}:
            yield f"field {route} {path} {schema['type']}"
            yield from (f"field {route} {path} {json.dumps(word)}" for word in schema.get("enum", ()))

    for route, methods in document["paths"].items():
        yield f"route {route}"
        yield from (f"route {route} {each['name']}" for each in methods["get"].get("parameters", ()))
        if content := methods["get"]["responses"]["200"]["content"].get("application/json"):
            yield from fields(route, "", content["schema"])


def metrics(tree):
    for _, (name, kind, labels, _) in rows(reference(tree, "metrics.md")):
        yield f"metric {name.strip('`')} {kind}"
        for label, values in re.findall(r"`(\w+)`: ((?:`\w+`(?:, )?)*)", labels):
            yield f"metric {name.strip('`')} {label}="
            yield from (f"metric {name.strip('`')} {label}={value}" for value in spans(values))


def events(tree):
    for _, (name, _, fields, *_) in rows(reference(tree, "log-events.md")):
        yield f"event {name.strip('`')}"
        yield from (f"event {name.strip('`')} {field}" for field in spans(fields))


def alerts(tree):
    for file in (tree / "docs" / "monitoring").glob("rules*.yml"):
        yield from (f"alert {name}" for name in re.findall(r"- alert: (\w+)", file.read_text(encoding="utf-8")))


def queries(tree):
    for file in (*tree.glob("daemon/rosterd/serf/**/*.py"), *tree.glob("daemon/rosterd_node/**/verdicts.py")):
        yield from (f"query {name}" for name in re.findall(r'= "(rosterd-[a-z-]+)"', file.read_text(encoding="utf-8")))


def library(tree):
    def below(path, value):
        yield f"python {path}"
        if inspect.isfunction(value):
            names = inspect.signature(value).parameters
            yield from (f"python {path}({name})" for name in names if name != "self")
        elif inspect.isclass(value):
            for name in {*vars(value), *inspect.get_annotations(value)}:
                if not name.startswith("_"):
                    yield from below(f"{path}.{name}", getattr(value, name, None))

    if (tree / "daemon" / "serf_rpc").exists():
        for name in (*importlib.import_module("serf_rpc").__all__, "protocol.Wire", "session.Session"):
            module, _, attribute = f"serf_rpc.{name}".rpartition(".")
            yield from below(f"serf_rpc.{name}", getattr(importlib.import_module(module), attribute))


def help_of(tree, *command):
    return subprocess.check_output([*command, "--help"], cwd=tree / "daemon", text=True)


def rosterctl(_tree):
    """Its exit codes and its JSON need a host: test_frozen_project.py has them."""
    return commands_below("rosterctl", importlib.import_module("rosterd_ctl.cli").app)


def scripts(tree):
    """The options of `rosterd-host` are also those of rosterctl's commands for one host."""
    for script in ("rosterd-host", "rosterd-deploy"):
        usage = help_of(tree, "sh", f"../compose/{script}")
        yield from (f"command {script} {flag}" for flag in re.findall(r"--[a-z-]+", usage))
        yield from (f"variable {name}" for name in re.findall(r"ROSTERD\w*", usage))


def compose_keys(tree):
    for heading, (key, *_) in rows(reference(tree, "deploys.md")):
        if heading == "x-rosterd":
            parent = "services.NAME." if "inside" in key else ""
            yield f"compose-key {parent}x-rosterd.{spans(key)[0]}"


def checks(tree):
    for heading, (check, *_) in rows(reference(tree, "checks.md")):
        if heading == "All checks":
            yield f"check {spans(check)[0]}"


def findings(tree):
    for heading, (finding, *_) in rows(reference(tree, "findings.md")):
        if heading == "All findings":
            yield f"finding {spans(finding)[0]}"


def labels(tree):
    """Yield the labels that users write, and those that rosterd puts on containers and images."""
    for heading, (label, *_) in rows(reference(tree, "labels.md")):
        if heading.startswith("Labels of"):
            yield f"label {spans(label)[0]}"
    for file in (*tree.glob("daemon/rosterd_*/**/*.py"), tree / "compose" / "rosterd-host"):
        yield from (f"label {name}" for name in re.findall(r'"(org\.rosterd\.[a-z-]+)', file.read_text("utf-8")))


def host_folders(tree):
    page = reference(tree, "deploys.md").read_text(encoding="utf-8")
    root, table = re.search(r"^\| in `(/\S+)` .*\n((?:\|.*\n)+)", page, re.MULTILINE).groups()
    for row in table.splitlines():
        yield from (f"host-path {root}/{path}" for path in spans(row.split("|")[1]))


def programs_in_images(tree):
    """Released clients, scripts and Compose files run these with `python -m`, also in newer images."""
    for file in tree.glob("daemon/rosterd_node/**/*.py"):
        if file.stem == "__main__" or '__name__ == "__main__"' in file.read_text(encoding="utf-8"):
            module = ".".join(file.relative_to(tree / "daemon").with_suffix("").parts)
            yield f"module {module.removesuffix('.__main__')}"
    setup = "rosterd_node.hosts.setup"
    usage = help_of(tree, sys.executable, "-m", setup)
    steps = re.search(r"\{(.*?)\}", usage)[1].split(",")
    yield from (f"module {setup} {word}" for word in (*steps, *re.findall(r"--[a-z-]+", usage)))


def imports_in_images(_tree):
    """To find out whether a balancer is alive, rosterctl calls this function in the agent's container."""
    client = importlib.import_module("rosterd_node.hosts.agent_client")
    for field in dataclasses.fields(typing.get_type_hints(client.status)["return"]):
        if field.name in {"hosts", "balancers"}:
            yield f"python rosterd_node.hosts.agent_client.status().{field.name} {field.type}"


def template_variables(tree):
    """Yield the variables of a release's templates. Those of the present tree are tested by rendering them."""
    found, model = importlib.import_module("rosterd.settings"), importlib.import_module("rosterd.model")
    folder = "config.templates" if (tree / "daemon" / "rosterd" / "config" / "templates").is_dir() else "config"
    views = importlib.import_module(f"rosterd.{folder}.template_types")

    def names(kind):
        properties = [name for name, each in vars(kind).items() if isinstance(each, property) and name == "endpoint"]
        return [each.name for each in dataclasses.fields(kind)] + properties

    def view_keys():
        marked = importlib.import_module("rosterd.services.keys").template_keys(found.ServiceSettings)
        return {*marked, *views.ServiceView.__annotations__}

    variables = {
        "": names(views.Variables),
        "proxy.": [*found.ProxySettings.model_fields, "server_state_file", "hosts_file", "counters_file"],
        "service.": names(views.ServiceView) if dataclasses.is_dataclass(views.ServiceView) else view_keys(),
        "service.check.": found.CheckSettings.model_fields,
        "server.": [*names(model.Server), "state.value", "address.version"],
        "tls.": [*found.TlsSettings.model_fields, "folder", "default_file"],
        "route.": names(views.Route),
        "balancer.": ["name", "address"],
    }
    return {f"template {prefix}{name}" for prefix, each in variables.items() for name in each}


if __name__ == "__main__":
    release = Path(sys.argv[1])
    sys.path[:0] = [str(release / "daemon"), str(release)]
    sys.stdout.writelines(f"{item}\n" for item in sorted(items(release) | template_variables(release)))
