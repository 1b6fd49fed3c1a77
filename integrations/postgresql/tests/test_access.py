"""Tokens, grants, the audit trail, snapshots and erasure apply as they do in the SDKs."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

import psycopg
import pytest
from psycopg.errors import InsufficientPrivilege, InvalidAuthorizationSpecification

from sandbox import Sandbox, column, rows, visit
from servers import Kimberlite, Postgres, create_certificate, wait_until

COUNT = "SELECT count(*) FROM visits"


def test_grants_and_roles_apply(box: Sandbox) -> None:
    box.append("billing", b"{}")
    box.append("hidden", b"{}")
    box.add_visits()
    user = box.add_user("nurse", "nurse")
    nurse = box.connect(user)
    assert column(nurse, "SELECT DISTINCT stream FROM _events") == ["visits"]
    with pytest.raises(psycopg.Error, match="no such table"):
        rows(nurse, "SELECT * FROM hidden")
    for table in "billing", "_audit":
        with pytest.raises(InsufficientPrivilege):
            rows(nurse, f"SELECT * FROM {table}")
    box.db.execute(f"CREATE SCHEMA own AUTHORIZATION {user}")
    box.db.execute(f"GRANT USAGE ON FOREIGN SERVER kimberlite TO {user}")
    with pytest.raises(InsufficientPrivilege, match='"billing" needs a read grant'):
        nurse.execute(
            "IMPORT FOREIGN SCHEMA public LIMIT TO (billing) FROM SERVER kimberlite INTO own"
        )
    with pytest.raises(InsufficientPrivilege):
        nurse.execute("IMPORT FOREIGN SCHEMA audit FROM SERVER kimberlite INTO own")
    notices: list[str | None] = []
    nurse.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    nurse.execute("IMPORT FOREIGN SCHEMA public FROM SERVER kimberlite INTO own")
    assert notices == ['skipping "billing", which cannot be read']
    imported = "SELECT relname FROM pg_class WHERE relnamespace = 'own'::regnamespace ORDER BY 1"
    assert column(nurse, imported) == ["_events", "_removals", "_streams", "_views", "visits"]

    auditor = box.connect(box.add_user("auditor", "auditor"))
    with pytest.raises(InsufficientPrivilege):
        rows(auditor, "SELECT * FROM visits")
    box.db.execute("CREATE TABLE patients AS SELECT 'p' || generate_series(0, 1) AS subject")
    rows(nurse, "SELECT * FROM visits WHERE subject = 'p1'")
    report = (
        "SELECT subject, acting_for FROM patients JOIN _access USING (subject) WHERE by_subject = 1"
    )
    assert rows(auditor, report) == [("p1", user)]
    token = box.server.tokens["auditor"]
    box.db.execute(f"ALTER USER MAPPING FOR admin SERVER kimberlite OPTIONS (SET token '{token}')")
    box.db.execute("IMPORT FOREIGN SCHEMA audit FROM SERVER kimberlite INTO own")
    assert rows(box.db, "SELECT * FROM own._audit")


def test_import_skips_what_the_token_cannot_read(box: Sandbox) -> None:
    box.append("visits", b"{}")
    box.client.create_view("ids", "SELECT id FROM visits")
    token = box.server.tokens["auditor"]
    box.db.execute(f"ALTER USER MAPPING FOR admin SERVER kimberlite OPTIONS (SET token '{token}')")
    notices = box.notices()
    box.db.execute(
        "IMPORT FOREIGN SCHEMA public EXCEPT (_events) FROM SERVER kimberlite INTO public"
    )
    assert notices == [f'skipping "{name}", which cannot be read' for name in ("visits", "ids")]
    assert "visits" in column(box.db, "SELECT name FROM _streams")


def test_the_trail_names_the_login_and_the_purpose(box: Sandbox) -> None:
    box.add_visits()
    user, group = box.add_user("lee"), box.add_user("staff", "reader")
    box.db.execute(f"GRANT {group} TO {user}; CREATE VIEW shared AS SELECT * FROM visits")
    lee = box.connect(user)
    with pytest.raises(psycopg.Error, match="user mapping not found"):
        rows(lee, "SELECT * FROM visits")
    lee.execute("SET kimberlite.purpose = 'by view'")
    rows(lee, "SELECT * FROM shared")
    lee.execute(f"SET ROLE {group}; SET kimberlite.purpose = 'by role'")
    rows(lee, "SELECT * FROM visits")
    for forgery in "SET kimberlite.acting_for = 'x'", f"SET session_authorization = {group}":
        with pytest.raises(psycopg.Error):
            lee.execute(forgery)
    trail = "SELECT principal, acting_for, purpose FROM _audit WHERE event = 'query_started'"
    assert rows(box.db, trail) == [("admin", user, "by view"), ("reader", user, "by role")]
    lee.execute("SELECT set_config('kimberlite.purpose', repeat('x', 256), false)")
    with pytest.raises(psycopg.Error, match="purpose"):
        rows(lee, "SELECT * FROM visits")


def test_changed_mappings_take_effect_within_a_transaction(box: Sandbox) -> None:
    box.add_visits()
    user = box.add_user("lee", "reader")
    lee, mapping = box.connect(user), f"USER MAPPING FOR {user} SERVER kimberlite"
    changes = {
        f"ALTER {mapping} OPTIONS (SET token 'kmb_wrong')": "AUTH_FAILED",
        f"ALTER {mapping} OPTIONS (DROP token)": "needs a token",
        f"DROP {mapping}": "user mapping not found",
    }
    lee.execute("BEGIN")
    assert column(lee, COUNT) == [20]
    for change, error in changes.items():
        box.db.execute(change)
        with pytest.raises(psycopg.Error, match=error), lee.transaction():
            rows(lee, COUNT)
    lee.execute("ROLLBACK")
    assert "kmb_" not in box.postgres.log()


def test_only_a_superuser_can_use_local_files(box: Sandbox) -> None:
    box.add_visits()
    user = box.add_user("owner")
    path = box.postgres.directory / f"{user}.token"
    path.write_text(box.server.tokens["reader"])
    mapping = f"USER MAPPING FOR {user} SERVER kimberlite"
    box.db.execute(f"GRANT USAGE ON FOREIGN SERVER kimberlite TO {user}")
    owner = box.connect(user)
    for option in "token_file", "tls_client_cert_file", "tls_client_key_file":
        with pytest.raises(InsufficientPrivilege, match="only a superuser"):
            owner.execute(f"CREATE {mapping} OPTIONS ({option} '{path}')")
    owner.execute(f"CREATE {mapping} OPTIONS (token '')")
    with pytest.raises(InvalidAuthorizationSpecification, match="needs a token"):
        rows(owner, COUNT)

    box.db.execute(f"ALTER {mapping} OPTIONS (DROP token, ADD token_file '{path}')")
    assert column(owner, COUNT) == [20]
    box.db.execute(f"ALTER SERVER kimberlite OWNER TO {user}")
    with pytest.raises(InsufficientPrivilege, match="superuser owns"):
        rows(owner, COUNT)
    with pytest.raises(InsufficientPrivilege, match="only a superuser"):
        owner.execute(f"ALTER SERVER kimberlite OPTIONS (tls_ca_file '{path}')")


def test_addresses_cannot_name_local_databases_or_files(box: Sandbox) -> None:
    box.add_visits()
    own, directory = box.server.addresses[0], box.postgres.directory / "embedded"
    local = [f"embedded:{directory}", f" EMBEDDED:{directory}", "memory:", ":memory:", "Memory:1"]
    local += [f"{own}?token_file={directory}", f"{own},embedded:{directory}", f"file://{directory}"]
    local += [f'"embedded:{directory}"', f"\u00a0embedded:{directory}", "\fmemory:"]
    for addresses in [*local, str(directory), ""]:
        change = f"ALTER SERVER kimberlite OPTIONS (SET addresses '{addresses}')"
        with pytest.raises(psycopg.Error, match=r"must name Kimberlite|INVALID_ARGUMENT"):
            box.db.execute(f"{change}; {COUNT}")
    assert not directory.exists()
    for option in "tenant '-1'", "timeout_ms '1x'", "if_missing 'create'", "token 'x'":
        with pytest.raises(psycopg.Error, match=r"must be an unsigned|invalid option"):
            box.db.execute(
                f"CREATE SERVER s FOREIGN DATA WRAPPER kimberlite_fdw OPTIONS ({option})"
            )


def test_tls_verifies_the_server(cleanup: ExitStack, postgres: Postgres, tmp_path: Path) -> None:
    create_certificate(tmp_path)
    tls = "allow_plaintext = true\n[tls]\ncertificate_file = 'member.pem'\nkey_file = 'member.key'"
    server = Kimberlite(cleanup, tmp_path, config=tls)
    box = Sandbox(cleanup, postgres, server)
    box.add_visits()
    box.db.execute(f"ALTER SERVER kimberlite OPTIONS (SET addresses 'tls://{server.addresses[0]}')")
    with pytest.raises(psycopg.Error, match="certificate"):
        rows(box.db, COUNT)
    authority = postgres.directory / "ca.pem"
    authority.write_text((tmp_path / "member.pem").read_text())
    box.db.execute(f"ALTER SERVER kimberlite OPTIONS (tls_ca_file '{authority}')")
    assert column(box.db, COUNT) == [20]


def test_a_transaction_sees_one_snapshot(box: Sandbox) -> None:
    box.add_visits()
    other = box.add_user("other", "reader")
    with box.db.transaction():
        with box.db.transaction(force_rollback=True):
            assert column(box.db, COUNT) == [20]
        box.append("visits", visit(20))
        box.db.execute(f"SET LOCAL ROLE {other}")
        assert column(box.db, f"{COUNT} UNION ALL SELECT count(*) FROM _events") == [20, 20]
    assert column(box.db, COUNT) == [21]


def test_as_of_takes_a_position_or_a_time(box: Sandbox) -> None:
    position = box.append("visits", visit(0))
    box.add_visits()
    time = column(box.db, "SELECT timestamp::text FROM visits WHERE id = 0")[0]
    with box.db.transaction():
        for as_of, count in (position, 1), ("", 21), (time, 1):
            box.db.execute(f"SET kimberlite.as_of = '{as_of}'")
            assert column(box.db, COUNT) == [count]
    for invalid in "soon", "infinity", "1960-01-01", "9" * 30, "9" * 15:
        box.db.execute(f"SET kimberlite.as_of = '{invalid}'")
        with pytest.raises(psycopg.Error, match=r"as_of|timestamp|position"):
            rows(box.db, COUNT)


def test_erasure_applies_at_once_except_to_copies(box: Sandbox) -> None:
    box.add_visits()
    box.db.execute("CREATE MATERIALIZED VIEW copied AS SELECT * FROM visits")
    lookup = "SELECT count(*) FROM {} WHERE subject = 'p1' OR data ->> 'mrn' = 'M-1'"
    with box.db.transaction():
        assert column(box.db, lookup.format("visits")) == [2]
        box.client.erase_subject("request", "p1")
        assert column(box.db, lookup.format("visits")) == [0]
    assert column(box.db, lookup.format("copied")) == [2]


def test_a_transaction_survives_the_loss_of_the_leader(
    cleanup: ExitStack, postgres: Postgres, tmp_path: Path
) -> None:
    cluster = Kimberlite(cleanup, tmp_path, members=3)
    box = Sandbox(cleanup, postgres, cluster)
    box.add_visits()

    def leaders() -> list[int]:
        return [at for at in range(3) if cluster.metric("kimberlite_cluster_is_leader", at)]

    with box.db.transaction():
        assert len(rows(box.db, "SELECT * FROM visits")) == 20
        wait_until(leaders)
        cluster.processes[leaders()[0]].kill()
        box.append("visits", visit(20))
        assert len(rows(box.db, "SELECT * FROM visits")) == 20
    assert len(rows(box.db, "SELECT * FROM visits")) == 21
