"""Upgrades from the released chart, and removes users and ACLs from the values."""

from typing import Any

import kubectl
from processes import refused, run, until
from release import Release, run_advice

# The commit of 0.5.0, whose chart does not record which users and ACLs it created.
RELEASED = "7fb1088"
ODD_NAME = "a/b 'c' $(POD_NAME) $$ [*] \\é "
OLD = {"name": "old", "password": "old", "acls": [{"operations": ["read"], "topic": "orders"}]}
KEPT_ACL = {"operations": ["read"], "topic": "orders"}
APP_ACLS = [
    {"operations": ["read", "write"], "topic": "orders"},
    {"operations": ["describe"], "cluster": True, "group": ODD_NAME, "transactionalId": "app", "prefix": True},
]
APP = {"name": "app", "password": "app", "acls": APP_ACLS}
BY_HAND = {"name": "by-hand", "password": "new", "acls": [KEPT_ACL, {"operations": ["write"], "topic": "orders"}]}


def auth(*users: Any) -> dict[str, Any]:
    return {"auth": {"enabled": True, "allowPlaintext": True, "users": users}}


def access(release: Release) -> set[str]:
    """The users and the ACLs, without the markers."""
    users = {row.split()[0] for row in release.drave("user list").splitlines()}
    acls = {row.replace("\t", " ").removesuffix(" *") for row in release.drave("acl list").splitlines()}
    return users | {acl for acl in acls if not acl.startswith("User:drave-node")}


def await_access(release: Release, expected: set[str]) -> None:
    until(f"the users and ACLs are {expected}", lambda: access(release) == expected)


def scale_down_from_the_released_chart(release: Release) -> None:
    release.apply({"replicas": 4, **auth(OLD)}, "--wait", chart=release.chart_of(RELEASED))
    # That chart lacks this value.
    release.values["minReadySeconds"] = 0
    release.drave("topic create orders --partitions 4")
    refused("drave node drain 3 --yes", release.scale, 3)
    release.drave("node drain 3 --yes")
    assert "will not revoke them" in release.scale(3)


def remove_only_what_the_chart_created(release: Release) -> None:
    release.drave("user set by-hand", "by-hand")
    release.drave("acl add User:by-hand --operation read --topic orders")
    release.drave("acl add User:app --operation write --topic orders --host 192.0.2.1")
    # As copied by a mirror.
    release.drave("acl add User:drave-node --operation describe --transactional-id helm/another-cluster/user/by-hand")
    foreign = {
        "old",
        "User:old allow read topic orders literal",
        "by-hand",
        "User:by-hand allow read topic orders literal",
        "User:app allow write topic orders literal 192.0.2.1",
    }
    kept = {"app", "User:app allow read topic orders literal"}
    removed = {
        "User:by-hand allow write topic orders literal",
        "User:app allow write topic orders literal",
        "User:app allow describe cluster kafka-cluster literal",
        f"User:app allow describe group {ODD_NAME} prefix",
        "User:app allow describe transactional-id app prefix",
    }
    release.apply(auth(OLD, APP, BY_HAND))
    await_access(release, foreign | kept | removed)
    assert "removed acl/app/write/topic/literal/orders" in release.apply(auth(APP | {"acls": [KEPT_ACL]}))
    await_access(release, foreign | kept)
    run("helm", "rollback", "drave")
    await_access(release, foreign | kept | removed)
    release.drave("acl delete User:app --operation read --topic orders")
    release.apply(auth())
    await_access(release, foreign)
    assert release.drave("acl list").count("User:drave-node") == 1

    # The chart has forgotten the user that it removed.
    release.drave("user set app", "app")
    release.apply(auth())
    await_access(release, foreign | {"app"})


def report_a_failure_and_complete_it_later(release: Release) -> None:
    before = access(release)
    kubectl.create_secret("empty", {"password": ""})
    users = [{"name": "first", "password": "first"}, {"name": "second", "existingSecret": "empty"}]
    refused("failed: create user/second", release.apply, auth(*users))
    await_access(release, before | {"first"})
    release.drave("user set second", "by-hand")
    release.apply(auth())
    await_access(release, before | {"second"})


def hand_a_user_over(release: Release) -> None:
    before = access(release)
    run_advice(release.apply(auth(OLD)))
    release.apply(auth())
    await_access(release, before - {"old", "User:old allow read topic orders literal"})


STEPS = [
    scale_down_from_the_released_chart,
    remove_only_what_the_chart_created,
    report_a_failure_and_complete_it_later,
    hand_a_user_over,
]
