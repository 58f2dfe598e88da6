"""An OpenID Connect provider on loopback, built on Authlib: identity_provider.py PORT FOLDER [CERTIFICATE]

It writes its public keys to FOLDER/keys.json, and reads FOLDER/state.json for each request:
  groups    the groups of each user; a user without an entry is disabled
  lifetime  of new access tokens, in seconds
  is_down   every request fails with status 503
  audience  of new access tokens
The clients are `console` (with the secret `console-secret`), `cli` (public), and each user as a service whose secret is
`secret`. A refresh token is valid once, and its second use ends the whole session. Each token is a line of the output.
"""

import json
import os
import secrets
import sys
import time
from pathlib import Path
from types import SimpleNamespace

from authlib.integrations.flask_oauth2 import AuthorizationServer
from authlib.oauth2 import OAuth2Error
from authlib.oauth2.rfc6749 import AuthorizationCodeMixin, ClientMixin, TokenMixin, grants
from authlib.oauth2.rfc7009 import RevocationEndpoint
from authlib.oauth2.rfc7636 import CodeChallenge
from authlib.oauth2.rfc8628 import DeviceAuthorizationEndpoint, DeviceCodeGrant, DeviceCredentialDict
from authlib.oidc.core import UserInfo
from authlib.oidc.core.grants import OpenIDCode
from flask import Flask, request
from joserfc import jwt
from joserfc.jwk import RSAKey

PORT, FOLDER, CERTIFICATE = int(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:]
ISSUER = f"{'https' if CERTIFICATE else 'http'}://127.0.0.1:{PORT}/realms/staff"
KEY = RSAKey.generate_key(2048, {"kid": secrets.token_hex(4)})
KEYS = {"keys": [KEY.as_dict(private=False)]}
FORM = """<form method=post><label>User <input name=user></label><button>Sign in</button>
<button name=deny value=yes>Cancel</button></form>"""
os.environ["AUTHLIB_INSECURE_TRANSPORT"] = "1"
app = Flask("provider")
codes, refresh_tokens, devices, approvals = {}, {}, {}, {}


def state():
    return json.loads((FOLDER / "state.json").read_text())


class Client(ClientMixin):
    def __init__(self, name):
        self.name = name

    def get_client_id(self):
        return self.name

    def get_allowed_scope(self, scope):
        return scope or ""

    def check_redirect_uri(self, uri):
        return self.name == "console" and uri.endswith("/console/callback")

    def check_client_secret(self, secret):
        return secret == ("console-secret" if self.name == "console" else "secret")

    def check_endpoint_auth_method(self, method, endpoint):
        return method == ("none" if self.name == "cli" else "client_secret_basic")

    def check_response_type(self, kind):
        return kind == "code"

    def check_grant_type(self, kind):
        return (kind == "client_credentials") == (self.name not in ("console", "cli"))


class Code(SimpleNamespace, AuthorizationCodeMixin):
    def get_redirect_uri(self):
        return self.redirect_uri

    def get_scope(self):
        return self.scope

    def get_nonce(self):
        return self.nonce

    def get_auth_time(self):
        return None

    get_acr = get_amr = get_auth_time


class RefreshToken(SimpleNamespace, TokenMixin):
    def check_client(self, client):
        return client.name == self.client

    def get_scope(self):
        return self.scope

    def is_expired(self):
        return False

    def is_revoked(self):
        return self.session.has_ended


class CodeGrant(grants.AuthorizationCodeGrant):
    def save_authorization_code(self, code, asked):
        names = ("redirect_uri", "scope", "nonce", "code_challenge", "code_challenge_method")
        codes[code] = Code(code=code, user=asked.user, **{name: asked.payload.data[name] for name in names})

    def query_authorization_code(self, code, client):
        return codes.get(code)

    def delete_authorization_code(self, code):
        del codes[code.code]

    def authenticate_user(self, code):
        return code.user


class IdTokens(OpenIDCode):
    def exists_nonce(self, nonce, asked):
        return False

    def get_client_claims(self, client):
        return {"iss": ISSUER}

    def generate_user_info(self, user, scope, claims):
        return UserInfo(sub=user)


class RefreshGrant(grants.RefreshTokenGrant):
    TOKEN_ENDPOINT_AUTH_METHODS = ("client_secret_basic", "none")
    INCLUDE_NEW_REFRESH_TOKEN = True

    def authenticate_refresh_token(self, text):
        token = refresh_tokens.get(text)
        if token and token.is_used:
            token.session.has_ended = True
        return token if token and not token.is_revoked() and token.user in state()["groups"] else None

    def authenticate_user(self, token):
        return token.user

    def revoke_old_credential(self, token):
        token.is_used = True


class DeviceEndpoint(DeviceAuthorizationEndpoint):
    INTERVAL = 1

    def get_verification_uri(self):
        return f"{ISSUER}/device"

    def save_device_credential(self, client, scope, data):
        devices[data["device_code"]] = DeviceCredentialDict(client_id=client, scope=scope, **data)


class DeviceGrant(DeviceCodeGrant):
    def query_device_credential(self, code):
        return devices.get(code)

    def query_user_grant(self, code):
        return approvals.get(code)

    def should_slow_down(self, credential):
        return False


class Revocation(RevocationEndpoint):
    def query_token(self, text, hint):
        return refresh_tokens.get(text)

    def revoke_token(self, token, asked):
        token.session.has_ended = True
        print("revoked", token.user, flush=True)


class Server(AuthorizationServer):
    def query_client(self, name):
        return Client(name) if name in ("console", "cli", *state()["groups"]) else None

    def resolve_jwks(self):
        return {"keys": [KEY.as_dict(private=True)]}

    def save_token(self, token, asked):
        if "refresh_token" in token:
            earlier = getattr(asked, "refresh_token", None)
            session = earlier.session if earlier else SimpleNamespace(has_ended=False)
            refresh_tokens[token["refresh_token"]] = RefreshToken(
                user=asked.user, client=asked.client.name, scope=token["scope"], session=session, is_used=False
            )


def issue(grant_type, client, user=None, scope=None, expires_in=None, include_refresh_token=True, request=None):
    now, present, name = int(time.time()), state(), user or client.name
    claims = {
        "iss": ISSUER,
        "aud": [present["audience"], "account"],
        "sub": f"id-of-{name}",
        "preferred_username": name,
        "iat": now,
        "exp": now + present["lifetime"],
        "groups": present["groups"][name],
    }
    access = jwt.encode({"alg": "RS256", "kid": KEY.kid}, claims, KEY)
    token = {"token_type": "Bearer", "access_token": access, "expires_in": present["lifetime"], "scope": scope or ""}
    if include_refresh_token and "offline_access" in token["scope"]:
        token["refresh_token"] = secrets.token_urlsafe()
    print("issued", name, access, token.get("refresh_token", ""), flush=True)
    return token


server = Server(app)
server.register_token_generator("default", issue)
server.register_grant(CodeGrant, [CodeChallenge(), IdTokens(require_nonce=True)])
for grant in (grants.ClientCredentialsGrant, RefreshGrant, DeviceGrant):
    server.register_grant(grant)
for endpoint in (DeviceEndpoint, Revocation):
    server.register_endpoint(endpoint)


@app.before_request
def outage():
    return ("down", 503) if state()["is_down"] else None


@app.get("/realms/staff/.well-known/openid-configuration")
def discovery():
    paths = ("authorization", "token", "device_authorization", "revocation")
    return {"issuer": ISSUER, "jwks_uri": f"{ISSUER}/keys"} | {f"{it}_endpoint": f"{ISSUER}/{it}" for it in paths}


@app.get("/realms/staff/keys")
def keys():
    return KEYS


@app.route("/realms/staff/authorization", methods=["GET", "POST"])
def authorize():
    try:
        grant = server.get_consent_grant()
    except OAuth2Error as error:
        return server.handle_error_response(request, error)
    if request.method == "GET":
        return FORM
    user = None if "deny" in request.form else request.form["user"]
    return server.create_authorization_response(grant=grant, grant_user=user)


@app.get("/realms/staff/device")
def approve():
    approvals[request.args["user_code"]] = (request.args["user"], "deny" not in request.args)
    return "done"


@app.post("/realms/staff/<name>")
def call(name):
    return server.create_token_response() if name == "token" else server.create_endpoint_response(name)


(FOLDER / "keys.json").write_text(json.dumps(KEYS))
app.run("127.0.0.1", PORT, ssl_context=(CERTIFICATE[0], CERTIFICATE[0]) if CERTIFICATE else None)
