"""The cases of the twin test, and what is expected of each.

Options and lines may use `{name}`, `{address}` and `{port}` of the twin's server, its `{other_address}`,
`{other_port}` and `{agent_port}`, its `{backend}`, and the folder `{files}`.
"""

from dataclasses import dataclass
from enum import Enum

OLDEST = (2, 6)
NEVER = (99, 0)

CHECK = "check inter 3s fastinter 200ms downinter 1s"
"""`inter` also limits the TLS handshake of a check, which can take long on a busy machine."""

HTTP_CHECK = "option httpchk GET /check"


class Verdict(Enum):
    EQUAL = "equal at run time"
    WORDS = "equal with further words"
    NO_REUSE = "equal but for the reuse of connections"
    RELOAD = "needs a reload"
    UNTESTABLE = "not testable here"


@dataclass(frozen=True)
class Case:
    """The options of both twins, which follow `check`, and the lines of their backends, which follow `kind`."""

    options: str = ""
    lines: tuple[str, ...] = ()
    check: str = CHECK
    kind: str = HTTP_CHECK
    section: str = ""
    """A further section that the twin needs."""
    has_words: bool = False
    """True if `add server` needs other words than the line has, besides those that every server gets."""
    added_since: tuple[int, int] = OLDEST
    """With an older HAProxy, a join needs a reload."""
    reuses_since: tuple[int, int] = OLDEST
    """An older HAProxy opens a connection for each request to the member. No word mends that, and `check` warns."""
    is_up: bool = True
    """False if the options must make the checks fail."""
    shows_checks: bool = True
    """False if the server receives nothing from a check."""
    greeting: bytes = b""
    reply: bytes = b""
    """What the server sends first, and what it answers to a message that is not HTTP."""

    def verdict(self, version):
        if version < self.added_since:
            return Verdict.RELOAD
        if version < self.reuses_since:
            return Verdict.NO_REUSE
        return Verdict.WORDS if self.has_words else Verdict.EQUAL


@dataclass(frozen=True)
class Untestable:
    reason: str

    def verdict(self, _version):
        return Verdict.UNTESTABLE


def words(options, *lines, **more):
    return Case(options, lines, has_words=True, **more)


def reload(options, *lines, until=NEVER, **more):
    return Case(options, lines, added_since=until, **more)


def equal(options, *lines, **more):
    return Case(options, lines, **more)


def backend(*lines, **more):
    return Case("", lines, **more)


def tcp_check(kind, *lines, **more):
    return Case("", ("mode tcp", *lines), kind=kind, **more)


TLS = "ssl check-ssl verify none"
VERIFIED = "ssl check-ssl verify required ca-file {files}/ca.pem"
AGENT = "agent-check agent-port {agent_port} agent-inter 1500ms"
NO_SESSIONS = "no-ssl-reuse"
"""A resumed TLS session brings its SNI along, so checks and requests would get each other's by chance."""
COOKIE = "cookie S insert indirect nocache"
STICK = "stick-table type ip size 10", "stick on src"
SOCKS = "socks4 {address}:{port}"
OWN_STATE = Untestable("rosterd sets the state of a member's server, and rejects a template that does")

KEYWORDS = {
    "addr": equal("addr {other_address}"),
    "agent-addr": equal(f"{AGENT} agent-addr {{other_address}}"),
    "agent-check": equal("agent-check agent-port {agent_port}"),
    "agent-inter": equal(AGENT),
    "agent-port": equal(AGENT, check="", shows_checks=False),
    "agent-send": equal(f"{AGENT} agent-send hello"),
    "allow-0rtt": equal(f"{TLS} allow-0rtt"),
    "alpn": equal(f"{TLS} alpn http/1.1"),
    "backup": equal("backup"),
    "ca-file": equal("ssl check-ssl ca-file {files}/other-ca.pem", is_up=False),
    "cc": reload("cc reno"),
    "check": equal("", check="check"),
    "check-alpn": equal(f"{TLS} check-alpn h2"),
    "check-pool-conn-name": equal("check-reuse-pool check-pool-conn-name checks"),
    "check-proto": equal("check-proto h2"),
    "check-reuse-pool": equal("check-reuse-pool"),
    "check-send-proxy": equal("port {other_port} send-proxy-v2 check-send-proxy"),
    "check-sni": equal(f"{TLS} {NO_SESSIONS} check-sni twin.example"),
    "check-sni-auto": words(f"{TLS} check-sni-auto", "http-check send hdr host twin.example"),
    "check-ssl": equal("check-ssl verify none"),
    "check-via-socks4": reload(f"{SOCKS} check-via-socks4"),
    "ciphers": equal(f"{TLS} ssl-max-ver TLSv1.2 ciphers ECDHE+AESGCM:!AES256"),
    "ciphersuites": equal(f"{TLS} ciphersuites TLS_AES_128_GCM_SHA256"),
    "client-sigalgs": equal(f"{TLS} crt {{files}}/client.pem client-sigalgs ECDSA+SHA256"),
    "cookie": reload("cookie one", COOKIE, until=(2, 8)),
    "crl-file": equal(f"{VERIFIED} crl-file {{files}}/revoked.pem", is_up=False),
    "crt": equal(f"{TLS} crt {{files}}/client.pem"),
    "curves": equal(f"{TLS} curves P-256"),
    "disabled": OWN_STATE,
    "downinter": equal("downinter 500ms"),
    "enabled": OWN_STATE,
    "error-limit": words("observe layer7 error-limit 1"),
    "fall": equal("fall 1"),
    "fastinter": equal("fastinter 500ms"),
    "force-sslv3": Untestable("OpenSSL is built without SSLv3"),
    "force-tlsv10": equal(f"{TLS} force-tlsv10", is_up=False),
    "force-tlsv11": equal(f"{TLS} force-tlsv11", is_up=False),
    "force-tlsv12": equal(f"{TLS} force-tlsv12"),
    "force-tlsv13": equal(f"{TLS} force-tlsv13"),
    "guid": equal("guid {backend}.{name}"),
    "hash-key": equal("hash-key addr-port", "balance source", "hash-type consistent"),
    "healthcheck": equal("healthcheck {backend}", section="healthcheck {backend}\n type httpchk GET /other"),
    "id": equal("", "balance first"),  # each line has one
    "idle-ping": equal("proto h2 idle-ping 1s"),
    "init-addr": words("", "default-server init-addr last,libc,none"),
    "init-state": equal("init-state fully-down"),
    "inter": equal("inter 2500ms"),
    "ktls": Untestable("it is experimental, and needs the kernel's TLS module"),
    "log-bufsize": Untestable("only for the servers of a ring or a log backend"),
    "log-proto": Untestable("only for the servers of a ring or a log backend"),
    "max-reuse": reload("proto h2 max-reuse 0"),
    "maxconn": equal("maxconn 2"),
    "maxqueue": equal("maxconn 1 maxqueue 5"),
    "minconn": equal("minconn 2 maxconn 3", "fullconn 1000"),
    "namespace": Untestable("HAProxy needs root to enter a network namespace"),
    "no-agent-check": reload("no-agent-check", f"default-server {AGENT}"),
    "no-backup": equal("no-backup", "default-server backup"),
    "no-check": reload("no-check", shows_checks=False),
    "no-check-reuse-pool": reload("no-check-reuse-pool", "default-server check-reuse-pool"),
    "no-check-send-proxy": reload("no-check-send-proxy", "default-server check-send-proxy"),
    "no-check-sni-auto": equal(f"{TLS} no-check-sni-auto", "http-check send hdr host twin.example"),
    "no-check-ssl": reload("ssl verify none no-check-ssl"),
    "no-renegotiate": equal(f"{TLS} no-renegotiate"),
    "no-send-proxy": equal("no-send-proxy", "default-server send-proxy"),
    "no-send-proxy-v2": equal("no-send-proxy-v2", "default-server send-proxy-v2"),
    "no-send-proxy-v2-ssl": reload("no-send-proxy-v2-ssl", "default-server send-proxy-v2-ssl"),
    "no-send-proxy-v2-ssl-cn": reload("no-send-proxy-v2-ssl-cn", "default-server send-proxy-v2-ssl-cn"),
    "no-sni-auto": equal(f"{TLS} no-sni-auto"),
    "no-ssl": reload("no-ssl", "default-server ssl verify none"),
    "no-ssl-reuse": equal(f"{TLS} no-ssl-reuse"),
    "no-sslv3": equal(f"{TLS} no-sslv3"),
    "no-tfo": equal("no-tfo", "default-server tfo"),
    "no-tls-tickets": equal(f"{TLS} no-tls-tickets"),
    "no-tlsv10": equal(f"{TLS} no-tlsv10"),
    "no-tlsv11": equal(f"{TLS} no-tlsv10 no-tlsv11"),
    "no-tlsv12": equal(f"{TLS} no-tlsv10 no-tlsv11 no-tlsv12"),
    "no-tlsv13": equal(f"{TLS} no-tlsv13"),
    "non-stick": reload("non-stick", *STICK),
    "npn": equal(f"{TLS} npn http/1.1"),
    "observe": words("observe layer7"),
    "on-error": words("observe layer7 on-error mark-down"),
    "on-marked-down": equal("on-marked-down shutdown-sessions"),
    "on-marked-up": equal("on-marked-up shutdown-backup-sessions"),
    "pool-conn-name": equal("pool-conn-name path"),
    "pool-low-conn": equal("pool-low-conn 1"),
    "pool-max-conn": equal("pool-max-conn 0"),
    "pool-purge-delay": equal("pool-purge-delay 30s"),
    "port": equal("port {other_port}"),
    "proto": equal("proto h2", reuses_since=(2, 8)),
    "proxy-v2-options": words("send-proxy-v2 proxy-v2-options ssl,authority"),
    "quic-cc-algo": Untestable("only for an address with QUIC, which a member does not have"),
    "redir": reload("redir http://elsewhere.example"),
    "renegotiate": equal(f"{TLS} renegotiate"),
    "resolve-net": words("resolve-net 10.0.0.0/8"),
    "resolve-opts": words("resolve-opts allow-dup-ip"),
    "resolve-prefer": words("resolve-prefer ipv4"),
    "resolvers": words("resolvers {backend}", section="resolvers {backend}\n nameserver one {address}:{port}"),
    "rise": equal("rise 1"),
    "send-proxy": words("send-proxy"),
    "send-proxy-v2": words("", "default-server send-proxy-v2"),
    "send-proxy-v2-ssl": words("send-proxy-v2-ssl"),
    "send-proxy-v2-ssl-cn": words("send-proxy-v2-ssl-cn"),
    "set-proxy-v2-tlv-fmt": words("send-proxy-v2 set-proxy-v2-tlv-fmt(0xE1) %[src]"),
    "shard": Untestable("only for the servers of a `peers` section"),
    "sigalgs": equal(f"{TLS} sigalgs ECDSA+SHA256"),
    "slowstart": equal("slowstart 1s"),
    "sni": equal(f"{TLS} {NO_SESSIONS} sni req.hdr(host)"),
    "sni-auto": words(f"{TLS} sni-auto"),
    "socks4": reload(SOCKS),
    "source": equal("source 127.0.0.9"),
    "ssl": words("ssl verify none"),
    "ssl-max-ver": equal(f"{TLS} ssl-max-ver TLSv1.2"),
    "ssl-min-ver": equal(f"{TLS} ssl-min-ver TLSv1.3"),
    "ssl-reuse": reload(f"{TLS} ssl-reuse", "default-server no-ssl-reuse"),
    "stick": reload("stick", "default-server non-stick", *STICK),
    "strict-maxconn": equal("maxconn 2 strict-maxconn"),
    "tcp-md5sig": Untestable("the server would need the kernel's TCP signatures"),
    "tcp-ut": reload("tcp-ut 10s"),
    "tfo": equal("tfo", "retry-on conn-failure empty-response response-timeout"),
    "tls-tickets": equal(f"{TLS} tls-tickets", "default-server no-tls-tickets"),
    "track": equal(
        "track {backend}.tracked/one",
        check="",
        section=f"backend {{backend}}.tracked\n {HTTP_CHECK}\n server one {{address}}:{{port}} {CHECK}",
    ),
    "usesrc": Untestable("HAProxy needs root and a transparent route to use another address"),
    "verify": equal(VERIFIED),
    "verifyhost": equal(f"{VERIFIED} verifyhost other.example", is_up=False),
    "weight": equal("", "default-server weight 7"),  # each line has its own
    "ws": equal(f"{TLS} alpn h2,http/1.1 check-alpn h2 ws h1", reuses_since=(2, 8)),
}
"""Each keyword that `haproxy -dKcfg` lists for a server, in any tested version."""

_SPOP_HELLO = b"\x65\0\0\0\x01\0\0\x07version\x08\x032.0\x0emax-frame-size\x03\xfc\xf0\x06\x0ccapabilities\x08\0"
_MYSQL_HELLO = b"\x0a8.0.0\0" + bytes(40)

CHECKS = {
    "none": equal("", check="", shows_checks=False),
    "connect": backend(kind="", shows_checks=False),
    "connect with TLS": words("ssl verify none", kind="", shows_checks=False),
    "httpchk": backend(kind="option httpchk"),
    "http-check send": backend("http-check send meth HEAD uri /up ver HTTP/1.1 hdr host twin.example"),
    "http-check expect": backend("http-check expect string other", is_up=False),
    "http-check send-state": backend("http-check send-state"),
    "http-check connect": words("send-proxy", "http-check connect port {other_port}"),
    "http-check connect default": words("ssl verify none send-proxy", "http-check connect default"),
    "http-check connect ssl": equal(f"verify none {NO_SESSIONS}", "http-check connect ssl sni twin.example send-proxy"),
    "tcp-check": tcp_check("option tcp-check", "tcp-check send ping", "tcp-check expect string pong", reply=b"pong"),
    "tcp-check connect": words(
        "send-proxy", "mode tcp", "tcp-check connect", "tcp-check send ping", kind="option tcp-check"
    ),
    "ldap-check": tcp_check("option ldap-check", reply=bytes.fromhex("300c02010161070a010004000400")),
    "mysql-check": tcp_check(
        "option mysql-check", greeting=len(_MYSQL_HELLO).to_bytes(4, "little") + _MYSQL_HELLO, shows_checks=False
    ),
    "pgsql-check": tcp_check("option pgsql-check user twin", reply=b"R\0\0\0\x08\0\0\0\0"),
    "redis-check": tcp_check("option redis-check", reply=b"+PONG\r\n"),
    "smtpchk": tcp_check("option smtpchk", greeting=b"220 twin\r\n", reply=b"250 ok\r\n"),
    "spop-check": tcp_check("option spop-check", reply=len(_SPOP_HELLO).to_bytes(4) + _SPOP_HELLO),
    "ssl-hello-chk": tcp_check("option ssl-hello-chk"),
    "external-check": reload("", "external-check command {files}/check", kind="option external-check"),
    "external-check replaced": backend(HTTP_CHECK, kind="option external-check"),
    "external-check without check": backend(
        "external-check command {files}/check", kind="option external-check", check="", shows_checks=False
    ),
    "PROXY header and a port": equal("send-proxy port {other_port}"),
    "PROXY header and an address": equal("send-proxy addr {other_address}"),
    "PROXY header of another version": words("send-proxy no-send-proxy-v2"),
    "PROXY header by its options": words("proxy-v2-options ssl"),
    "PROXY header that is half turned off": words("no-send-proxy-v2", "default-server send-proxy-v2-ssl"),
    "PROXY header and an agent": words(f"send-proxy {AGENT}"),
    "TLS and a port": equal("ssl verify none port {other_port}"),
    "TLS and an address": equal("ssl verify none addr {other_address}"),
    "TLS and a name like an option": words(f"ssl verify none {NO_SESSIONS} check-sni port"),
    "TLS with h2": words("ssl verify none alpn h2", reuses_since=(2, 8)),
    "TLS and a Host header": words("ssl verify none", "http-check send hdr host twin.example"),
}
"""The kinds of check, and what a check takes from the options for traffic."""

_HASHES = ("source", "uri", "url_param id", "hdr(host)", "rdp-cookie", "hash path")

BACKENDS = {
    **{f"balance {name}": backend(f"balance {name}") for name in ("roundrobin", "leastconn", "random")},
    **{f"balance {name}": backend(f"balance {name}", "hash-type consistent") for name in _HASHES},
    "balance static-rr": reload("", "balance static-rr"),
    "hash-type map-based": reload("", "balance source"),
    "hash-balance-factor": backend("balance uri", "hash-type consistent", "hash-balance-factor 150"),
    "cookie dynamic": reload("", f"{COOKIE} dynamic", "dynamic-cookie-key secret", until=(2, 8)),
    "stick on": backend(*STICK),
    "stick on address": backend("stick-table type ip size 10 srvkey addr", "stick on src"),
    "mode tcp": backend("mode tcp"),
    "mode tcp with TLS": words(f"ssl verify none {NO_SESSIONS} sni str(twin.example) send-proxy-v2", "mode tcp"),
    "mode tcp with h2": equal(f"{TLS} alpn h2", "mode tcp"),
    "source": backend("source 127.0.0.9"),
    "http-reuse never": backend("http-reuse never"),
    "http-reuse safe": backend("http-reuse safe"),
    "http-server-close": backend("option http-server-close"),
    "http-send-name-header": backend("http-send-name-header x-server"),
    "allbackups": equal("backup", "option allbackups"),
    "retry-on": backend("retries 1", "retry-on 500"),
    "use-server": backend("use-server %[str(early)] if TRUE"),
    "use-fcgi-app": equal(
        "proto fcgi",
        "use-fcgi-app {backend}",
        "server none {other_address}:{port} proto fcgi disabled",  # HAProxy refuses such a backend without a server
        section="fcgi-app {backend}\n docroot /srv",
        reuses_since=(2, 8),
    ),
    "quotes": reload(f"{TLS} {NO_SESSIONS} sni 'str(twin.example)'"),
    ".if": reload("", ".if feature(OPENSSL)", "default-server fall 2", ".endif"),
}
"""The options of a backend that its servers inherit."""


def cases_for(keywords):
    """Return the cases that a HAProxy with these server keywords can run, by name."""
    of_keywords = {name: case for name, case in KEYWORDS.items() if name in keywords and isinstance(case, Case)}
    of_checks = {f"check: {name}": case for name, case in CHECKS.items()}
    of_backends = {f"backend: {name}": case for name, case in BACKENDS.items()}
    return of_keywords | of_checks | of_backends
