"""All that rosterctl guesses about the role of a service, where the file does not declare it. Pure.

| question | function |
|---|---|
| which services would `x-rosterd.data` list? | `guess_data`, less those that `promote_apps` takes out |
| is that guess wrong? | `doubtful_data`, `may_be_app`, `may_be_store` and `has_own_volume` |
| does the list lack a database? | `database_signs` |
| is it the app behind a site? | `sites_in_front` |
| does it pass requests on to another service? | `may_proxy` |
| does it have to start before a site? | `may_be_behind` and `may_prepare_sites` |
| may a job change a database? | `may_migrate` |
| has it got `kind: app` by mistake? | `may_inherit_app` |

`x-rosterd.data` replaces the first guess, and `x-rosterd.kind` the guess of an app. `doubts` explains each guess that a
user should check.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Final

from rosterd_ctl.project.graphs import inverted, reachable
from rosterd_ctl.project.model import APP, COMPLETED, Document, Kind, Mount, Project, Service, Storage, project_index

_SOCKET_PATH: Final = re.compile(r"^(/var)?/run(/|$)|^/tmp$|sock(et)?s?$")
_CACHE_OR_LOG: Final = re.compile(r"(/\.?cache|^/var/log)(/|$)")
_WORKER_NAME: Final = re.compile(r"(?<![a-z])(worker|celery|sidekiq|queue|cron|scheduler|beat|backup)", re.IGNORECASE)
_JOB_NAME: Final = re.compile(r"(?<![a-z])(init|setup|migrat|seed|collectstatic)", re.IGNORECASE)
_MIGRATION_WORD: Final = re.compile(
    r"migrat|flyway|liquibase|alembic|dbmate|sqitch|schema|(?<![a-z])(goose|atlas|prisma|upgrade|db:)", re.IGNORECASE
)
_DATABASE_WORD: Final = re.compile(r"(?<![a-z])(init|setup|seed|prestart|prepare|bootstrap|db)|sql", re.IGNORECASE)
_ASSET_WORD: Final = re.compile(r"static|asset|cache|webpack|chown|chmod|/(public|dist|www|html)\b", re.IGNORECASE)
_RESTARTS_ALWAYS: Final = ("always", "unless-stopped", "any")
_DATABASE_PORTS: Final = frozenset((1433, 3306, 5432, 5672, 5984, 6379, 7687, 8086, 8123, 9042, 9200, 26257, 27017))
_DATABASE_URL: Final = re.compile(r"^(jdbc:)?(postgres(ql)?|mysql2?|mariadb|mongodb|rediss?)(\+\w+)?://")

# --- data ----------------------------------------------------------------------------------------------------------


def guess_data(
    config: Document, services: Mapping[str, Service], sites: Collection[str], migrations: Collection[str]
) -> set[str]:
    """Return the services that look like databases: they write a volume, and do not run the application's code."""
    origins = {name: _image_origins(service, config) for name, service in services.items()}
    site_origins = {origin for site in sites for origin in origins[site]}

    def follows_migration(name: str, migration: str) -> bool:
        # Such as Django behind an nginx: it writes uploads, but has to follow the migrations of its own image.
        is_its_database = services[migration].connects_to(name)
        shares_origin = not origins[name].isdisjoint(origins[migration])
        return services[name].image.is_built and shares_origin and not is_its_database

    data = set()
    for name, service in services.items():
        if service.declared_kind or name in sites or name in migrations:
            continue
        if not _written_mounts(service) or origins[name] & site_origins:
            continue
        if not any(follows_migration(name, migration) for migration in migrations):
            data.add(name)
    return data


def _image_origins(service: Service, config: Document) -> set[object]:
    """Return what two services have in common if they run the same code: the image, or the source of its build."""
    origins: set[object] = {service.image.fingerprint}
    build = config["services"][service.name].get("build")
    if build is not None:
        origins.add((build["context"], build.get("dockerfile"), build.get("dockerfile_inline")))
    return origins


def promote_apps(project: Project, known_data: Collection[str]) -> Project:
    """Make workers of the apps that look like data, and of the services that run an app's image."""
    candidates = [service for service in guessed_data(project) if service.name not in known_data]
    apps = list(_declared_apps(project))
    behind_sites = [service for service in candidates if sites_in_front(project, service)]
    apps += [service for service in behind_sites if not _database_reason(project, service)]

    app_names = {app.name for app in apps}
    app_images = {app.image.fingerprint for app in apps}
    services = dict(project.services)
    for service in candidates:
        runs_app_image = service.image.fingerprint in app_images
        may_be_sibling = runs_app_image and not database_ports(service)
        if service.name in app_names or (may_be_sibling and not _private_folder(service, apps)):
            services[service.name] = replace(service, kind=Kind.WORKER)
    return replace(project, services=services)


def guessed_data(project: Project) -> list[Service]:
    """Return the services that are data only by a guess."""
    data = project.services_of_kind(Kind.DATA)
    return [service for service in data if not service.declared_kind and not service.follows_list]


def database_signs(service: Service) -> str:
    """Return what makes a service almost surely a database: its port and a volume. It is empty for any other."""
    ports = database_ports(service)
    written = _written_mounts(service)
    if ports and written:
        return f"it writes {written[0].target} and has the port {min(ports)} of a database"
    return ""


def may_be_app(project: Project, service: Service) -> bool:
    """Return whether a service that counts as data may rather be a part of the application."""
    if database_ports(service):
        return False
    if service.image.is_built:
        return True
    return service.image.fingerprint in _database_client_images(project) or bool(sites_in_front(project, service))


@project_index
def _database_client_images(project: Project) -> set[str]:
    return {project.services[name].image.fingerprint for name in _database_clients(project)}


def doubtful_data(project: Project) -> list[Service]:
    """Return the guessed data that has no database's port."""
    return [service for service in guessed_data(project) if not database_ports(service)]


def may_be_store(project: Project, site: Service) -> bool:
    """Return whether a site may rather be data with a route, as MinIO is."""
    if site.kind is not Kind.SITE or site.declared_kind or site.follows_list or site.image.is_built:
        return False
    users = project.services_named(project.users_of(site))
    others = [other for other in users if other.image.fingerprint != site.image.fingerprint]
    has_clients = any(other.connects_to(site.name) for other in others)
    return has_clients and bool(_written_mounts(site)) and not uses_database(project, site)


def has_own_volume(project: Project, service: Service) -> bool:
    """Return whether a service writes more than caches, logs, and the volumes of other programs that it uses."""
    theirs = set()
    for other in project.services_named(service.used_names):
        if other.image.fingerprint != service.image.fingerprint and other.kind is not Kind.MIGRATION:
            theirs |= {mount.store for mount in _written_mounts(other) if mount.source}
    own = [mount for mount in _written_mounts(service) if mount.store not in theirs]
    return any(not _CACHE_OR_LOG.search(mount.target) for mount in own)


def uses_database(project: Project, service: Service) -> bool:
    return service.name in _database_clients(project)


@project_index
def _database_clients(project: Project) -> set[str]:
    """Return the services that connect to one of the project's databases, or have the URL of any other."""
    databases = {name for name, service in project.services.items() if database_ports(service)}
    clients = set()
    for name, service in project.services.items():
        has_url = any(_DATABASE_URL.match(value) for value in service.environment.values())
        if has_url or (service.connections - {name}) & databases:
            clients.add(name)
    return clients


def _database_reason(project: Project, service: Service) -> str:
    """Return why a service behind a site may be a database, which a rollback would downgrade; empty if it is none."""
    sites = [project.services[name] for name in sites_in_front(project, service)]
    if not service.image.is_built:
        return "it has a volume, and its image is not built here"
    if ports := database_ports(service):
        return f"{min(ports)} is the port of a database"
    if not any(_shared_mounts(site, service) for site in sites):
        return "it shares none of its volumes with the site"
    is_upstream = any(service.name in site.upstreams for site in sites)
    folder = _private_folder(service, sites)
    if folder and (service.image.volumes or not is_upstream):
        return f"it keeps {folder} to itself"
    return ""


def database_ports(service: Service) -> frozenset[int]:
    return _DATABASE_PORTS.intersection(service.offered_ports)


def _written_mounts(service: Service) -> list[Mount]:
    """Return the mounts that may hold a database. A single file from the checkout is taken for configuration."""
    return [mount for mount in service.mounts if mount.holds_data and mount.storage is not Storage.SEEDED]


def _private_folder(service: Service, others: Collection[Service]) -> str:
    """Return a folder that a service writes, and that none of the others has; empty if there is none."""
    shared: set[tuple[Storage, str]] = set()
    for other in others:
        shared.update(mount.store for mount in other.mounts if mount.source)
    for mount in _written_mounts(service):
        if mount.store not in shared:
            return mount.target
    return ""


# --- apps and proxies ----------------------------------------------------------------------------------------------


def sites_in_front(project: Project, service: Service) -> dict[str, str]:
    """Return the sites whose app a service is, or would be as a worker, each with the reason."""
    if service.declared_kind == APP:
        sites = _sites(project)
        if len(sites) > 1:
            sites = _sites_named(project, project.users_of(service))
        return {site.name: "the file says so" for site in sites}
    if service.declared_kind:
        return {}
    same_image = _nginx_sites_by_image(project).get(service.image.fingerprint, [])
    sites = _sites_named(project, [*project.users_of(service), *same_image])
    return {site.name: reason for site in sites if (reason := _app_reason(site, service))}


@project_index
def _nginx_sites_by_image(project: Project) -> dict[str, list[str]]:
    return inverted({site.name: [site.image.fingerprint] for site in _sites(project) if _is_nginx(site)})


def _app_reason(site: Service, service: Service) -> str:
    """Return why a service looks like the app behind a site; empty if it does not."""
    if service.name in site.upstreams:
        return f"the configuration of {site.name} passes requests to it"
    if _is_named_as_worker(service) or is_named_as_job(service) or site.order == "start-first":
        return ""
    has_same_image = site.image.fingerprint == service.image.fingerprint
    if not site.uses(service.name):
        has_unknown_upstreams = _is_nginx(site) and not site.upstreams
        is_likely = has_unknown_upstreams and has_same_image and service.restart in _RESTARTS_ALWAYS
        return f"{site.name} runs nginx from the same image" if is_likely else ""
    if has_same_image:
        return f"{site.name} uses it, and they share an image"
    if shared := _shared_mounts(site, service):
        return f"{site.name} uses it, and they share {shared[0].target}"
    return ""


def _shared_mounts(site: Service, service: Service) -> list[Mount]:
    """Return the service's mounts that the site has too, and that one of the two writes."""
    shared = []
    for mount in service.mounts:
        is_for_sockets = _SOCKET_PATH.search(mount.target) or _SOCKET_PATH.search(mount.source)
        if is_for_sockets or mount.target.startswith("/etc/"):
            continue
        site_mounts = [other for other in site.mounts if other.source and other.store == mount.store]
        if site_mounts and any(either.holds_data for either in (mount, *site_mounts)):
            shared.append(mount)
    return shared


def may_be_behind(project: Project, site: Service, worker: Service) -> bool:
    """Return whether a site may pass requests on to a worker, as Caddy or Kong does by a file that is not read."""
    if site.uses(worker.name):
        return not _is_named_as_worker(worker)
    if not may_be_behind_any_site(project, worker):
        return False
    is_front = not uses_database(project, site)
    if worker.uses(site.name):  # it may be a client of the site, which cannot start without it
        return is_front and uses_database(project, worker)
    return is_front or bool(worker.offered_ports)


def may_be_behind_any_site(project: Project, worker: Service) -> bool:
    """Return whether even a site that does not name a worker may pass requests on to it."""
    return not runs_site_code(project, worker) and not _is_named_as_worker(worker)


def runs_site_code(project: Project, service: Service) -> bool:
    return service.image.fingerprint in _site_images(project)


@project_index
def _site_images(project: Project) -> set[str]:
    return {site.image.fingerprint for site in _sites(project)}


def possible_fronts(project: Project, worker: Service) -> Iterator[str]:
    """Yield the sites whose app a plain worker may be, although `sites_in_front` has too little evidence."""
    if worker.declared_kind or is_named_as_job(worker) or database_ports(worker) or sites_in_front(project, worker):
        return
    if not worker.image.is_built and not uses_database(project, worker):
        return
    likely = project.users_of(worker)
    if worker.offered_ports and may_be_behind_any_site(project, worker):
        likely = [*likely, *_unread_fronts(project)]
    for site in _sites_named(project, likely):
        if may_be_behind(project, site, worker):
            yield site.name


@project_index
def _unread_fronts(project: Project) -> list[str]:
    """Return the sites that may be proxies whose configuration is not read."""
    return [site.name for site in _sites(project) if not site.upstreams and not uses_database(project, site)]


def may_inherit_app(project: Project, service: Service) -> bool:
    """Return whether a service may have `kind: app` only from a YAML anchor that it shares with the real app."""

    def is_used(app: Service) -> bool:
        return bool(_sites_named(project, project.users_of(app)))

    if service.declared_kind != APP:
        return False
    others = [other for other in _declared_apps(project) if other.name != service.name]
    if not others:
        return False
    if _is_named_as_worker(service):
        return True
    if is_used(service):
        return False
    twins = [other for other in others if other.image.fingerprint == service.image.fingerprint]
    return any(is_used(twin) or "command" in service.definition for twin in twins)


@project_index
def _declared_apps(project: Project) -> list[Service]:
    return [service for service in project.services.values() if service.declared_kind == APP]


def _sites_named(project: Project, names: Collection[str]) -> list[Service]:
    return [service for service in project.services_named(names) if service.kind is Kind.SITE]


def _sites(project: Project) -> list[Service]:
    return project.services_of_kind(Kind.SITE)


def may_proxy(proxy: Service, service: Service, *, is_its_site: bool) -> bool:
    """Return whether one service may pass requests on to another, although its configuration does not show that."""
    if service.kind is Kind.SITE and _is_nginx(proxy) and proxy.connects_to(service.name):
        return True
    is_same_program = proxy.image.fingerprint == service.image.fingerprint and not _is_nginx(proxy)
    return is_its_site and not is_same_program


def _is_nginx(service: Service) -> bool:
    signs = [service.name, service.image.labels.get("maintainer", "")]
    signs += [mount.target for mount in service.mounts if mount.target.startswith("/etc/")]
    signs += service.definition.get("command", ())
    return any("nginx" in sign.lower() for sign in signs)


# --- jobs ----------------------------------------------------------------------------------------------------------


def may_prepare_sites(project: Project, service: Service) -> bool:
    """Return whether a worker looks like an init job, for which an app may wait without a depends_on."""
    is_long_running = service.restart in _RESTARTS_ALWAYS or _is_named_as_worker(service)
    follows_migration = COMPLETED in service.needs.values()
    return not is_long_running and not follows_migration and service.name not in _needing_sites(project)


@project_index
def _needing_sites(project: Project) -> set[str]:
    """Return the sites, their apps, and the services that use either, also by way of others."""
    apps = [worker for worker in project.services_of_kind(Kind.WORKER) if sites_in_front(project, worker)]
    users = {name: project.users_of(service) for name, service in project.services.items()}
    return reachable(users, (service.name for service in (*_sites(project), *apps)))


def may_migrate(project: Project, job: Service) -> bool:
    """Return whether a job may change a database, so that its earlier version must not run on today's data.

    A job that prepares static files has to run in a rollback. It often has the app's variables, and so its database.
    """
    commands = (job.definition.get(key) or () for key in ("entrypoint", "command"))
    words = " ".join([job.name, *(each if isinstance(each, str) else " ".join(each) for each in commands)])
    if _MIGRATION_WORD.search(words) or (not job.image.is_built and _MIGRATION_WORD.search(job.image.name)):
        return True
    if job.declared_kind or _ASSET_WORD.search(words):
        return False
    uses_data = any(other.kind is Kind.DATA for other in project.services_named(job.used_names))
    if uses_data or uses_database(project, job):
        return True
    written = [mount for mount in job.mounts if mount.holds_data and mount.source]
    if written:  # a SQLite file may lie there
        return not all(_ASSET_WORD.search(mount.target) for mount in written)
    return bool(_DATABASE_WORD.search(words))


def is_named_as_job(service: Service) -> bool:
    """Return whether its name has a word such as `init` or `seed`."""
    return bool(_JOB_NAME.search(service.name))


def _is_named_as_worker(service: Service) -> bool:
    return bool(_WORKER_NAME.search(service.name))


# --- for the plan --------------------------------------------------------------------------------------------------


def doubts(project: Project) -> Iterator[tuple[str, str, str]]:
    """Yield each service whose kind is in doubt, with the reason for the guess and the key that overrides it."""
    for service in project.services_of_kind(Kind.WORKER):
        if service.declared_kind:
            continue
        for site, reason in sites_in_front(project, service).items():
            remedy = "If not, give it `x-rosterd: {kind: worker}`, or `x-rosterd: {kind: data}`"
            yield service.name, f"is the app behind {site}, since {reason}", remedy

    for service in guessed_data(project):
        if sites := sites_in_front(project, service):
            reason = _database_reason(project, service) or "it was released as data"
            remedy = f"If it is the app behind {min(sites)}, and may be rolled back, give it `x-rosterd: {{kind: app}}`"
        elif not database_ports(service):
            reason = f"it writes {_private_folder(service, [])}"
            remedy = "If it is no database, and may be rolled back, write `data` below `x-rosterd:` without it"
        else:
            continue
        if service.writes_only_configuration:
            remedy = f"If it only reads its mounts, add :ro to them. {remedy}"
        yield service.name, f"counts as data, since {reason}", remedy
