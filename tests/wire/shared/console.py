"""An HTTP client for a node's console."""

import http.client
import json

from support.timing import DEADLINE_S

JSON = {"Content-Type": "application/json"}


class Web:
    """Requests to a node's console, with a cookie once one has come."""

    def __init__(self, port):
        self.port, self.headers = port, {}

    def ask(self, method, path, body=None, headers=(), source="127.0.0.1", timeout=DEADLINE_S):
        """Returns the status and the content. Cookies and successful replies must have their protective attributes."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=timeout, source_address=(source, 0))
        try:
            connection.request(method, path, body, {**self.headers, **dict(headers)})
            answer = connection.getresponse()
            if answer.getheader("Set-Cookie"):
                assert "HttpOnly; SameSite=Strict" in answer.getheader("Set-Cookie")
                self.headers["Cookie"] = answer.getheader("Set-Cookie").split(";")[0]
            if answer.status < 400:
                assert answer.getheader("Content-Security-Policy").startswith("default-src 'self'; ")
            return answer.status, answer.read()
        finally:
            connection.close()

    def get_bytes(self, path, **options):
        return self.ask("GET", path, **options)

    def get(self, path, **options):
        status, content = self.ask("GET", path, **options)
        return status, content.decode()

    def post(self, path, body, headers=JSON, **options):
        body = body if isinstance(body, (str, bytes)) else json.dumps(body)
        status, content = self.ask("POST", path, body, headers, **options)
        return status, content.decode()

    def run(self, *command):
        status, text = self.post("/api/run", command)
        assert status == 200, text
        return json.loads(text)


def console_is_ready(port: int) -> bool:
    try:
        return Web(port).get("/readyz")[0] == 200
    except OSError:
        return False


def log_in(port: int, user: str, password: str, **options: str) -> Web:
    web = Web(port)
    status, text = web.post("/api/login", {"user": user, "password": password}, **options)
    assert status == 200, text
    return web
