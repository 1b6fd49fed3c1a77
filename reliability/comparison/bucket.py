"""A mock of one S3 bucket on loopback, which counts its requests."""

import threading
from collections import Counter
from contextlib import suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

NAMES_PER_PAGE = 100
"""A tenth of S3's page, so that a short history shows what a long one costs there."""


class Bucket(ThreadingHTTPServer):
    """Serves until the process exits."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.objects: dict[str, bytes] = {}
        self.requests = Counter[str]()
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def environment(self) -> dict[str, str]:
        return {
            "AWS_ENDPOINT": f"http://127.0.0.1:{self.server_port}",
            "AWS_ALLOW_HTTP": "true",
            "AWS_ACCESS_KEY_ID": "id",
            "AWS_SECRET_ACCESS_KEY": "secret",
        }

    def execute(self, method: str, target: str, body: bytes) -> tuple[HTTPStatus, bytes]:
        url = urlsplit(target)
        query = dict(parse_qsl(url.query))
        key = unquote(url.path).lstrip("/").partition("/")[2]
        is_listing = "list-type" in query
        self.requests["LIST" if is_listing else method] += 1
        if is_listing:
            return HTTPStatus.OK, self._page(query).encode()
        if method == "PUT":
            if key in self.objects:
                return HTTPStatus.PRECONDITION_FAILED, b""
            self.objects[key] = body
            return HTTPStatus.OK, b""
        if key in self.objects:
            return HTTPStatus.OK, self.objects[key]
        return HTTPStatus.NOT_FOUND, b""

    def _page(self, query: dict[str, str]) -> str:
        prefix = query.get("prefix", "")
        after = query.get("continuation-token") or query.get("start-after", "")
        elements: dict[str, str] = {}
        for key, content in self.objects.items():
            if not key.startswith(prefix):
                continue
            child, slash, _ = key.removeprefix(prefix).partition("/")
            if slash and "delimiter" in query:
                name = prefix + child + slash
                elements[name] = f"<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>"
            else:
                elements[key] = (
                    f"<Contents><Key>{key}</Key><Size>{len(content)}</Size>"
                    "<LastModified>2026-03-01T12:00:00Z</LastModified></Contents>"
                )
        names = sorted(name for name in elements if name > after)
        page = "".join(sorted(elements[name] for name in names[:NAMES_PER_PAGE]))
        if len(names) > NAMES_PER_PAGE:
            page += f"<NextContinuationToken>{names[NAMES_PER_PAGE - 1]}</NextContinuationToken>"
        return f"<ListBucketResult>{page}</ListBucketResult>"


class _Handler(BaseHTTPRequestHandler):
    server: Bucket

    def handle(self) -> None:
        # A continuous backup is killed during a request.
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with self.server.lock:
            status, content = self.server.execute(self.command, self.path, body)
        self.send_response(status)
        self.send_header("ETag", '"1"')
        self.send_header("Last-Modified", self.date_time_string())
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def do_PUT(self) -> None:
        self.do_GET()

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002
        pass
