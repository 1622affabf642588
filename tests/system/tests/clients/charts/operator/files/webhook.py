"""Gives a Pizza without a size the default one, and denies pineapple."""

import base64
import json
import os
import ssl
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        spec = request["object"]["spec"]
        response = review["response"] = {"uid": request["uid"], "allowed": True}
        if self.path.startswith("/mutate") and "size" not in spec:
            patch = [{"op": "add", "path": "/spec/size", "value": int(os.environ["DEFAULT_SIZE"])}]
            response.update(patchType="JSONPatch", patch=base64.b64encode(json.dumps(patch).encode()).decode())
        if self.path.startswith("/validate") and spec["topping"] == "pineapple":
            response.update(allowed=False, status={"message": "no pineapple"})
        body = json.dumps(review).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("/tls/tls.crt", "/tls/tls.key")
server = ThreadingHTTPServer((os.environ["POD_IP"], 9443), Webhook)
server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
