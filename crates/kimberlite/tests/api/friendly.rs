//! The API that Rust programs use: typed offsets, parameters, rows and structs.

use kimberlite::{
    At, CallOptions, DataClass, Error, ErrorCode, FromRow, Offset, Parsed, Row, Value, testing,
};

#[derive(Debug, PartialEq)]
struct Visit {
    id: u64,
    text: String,
    extra: Option<f64>,
}

impl FromRow for Visit {
    fn from_row(row: &Row<'_>) -> Result<Visit, Error> {
        Ok(Visit { id: row.get("id")?, text: row.get("text")?, extra: row.get("extra")? })
    }
}

/// Appends return typed offsets, and a wrong expected offset is answered with the actual one.
#[test]
fn offsets_are_typed() -> Result<(), Error> {
    let client = testing::database()?;
    let stream = client.create_stream("s", DataClass::NonPhi)?;
    let appended = client.append(stream, ["a", "b"])?;
    assert_eq!((appended.first_offset, appended.next_offset), (Offset::START, Offset(2)));
    let appended = client.append_at(stream, appended.next_offset, [b"c"])?;
    assert_eq!(appended.first_offset, Offset(2));
    let e = client.append_at(stream, Offset(1), ["d"]).expect_err("taken");
    assert_eq!((e.code, e.value), (ErrorCode::OffsetMismatch, 3));
    let page = client.read(stream, Offset(1), 10)?;
    let seen: Vec<_> = page.events().map(|event| (event.offset, event.data)).collect();
    assert_eq!(seen, [(1, &b"b"[..]), (2, &b"c"[..])]);
    let pages: Result<Vec<_>, _> = client.pages(stream, Offset::START, 2).collect();
    assert_eq!(pages?.len(), 2);
    Ok(())
}

/// Parameters of every type are accepted, rows become tuples and structs, and a mismatch is named.
#[test]
fn rows_become_structs() -> Result<(), Error> {
    let client = testing::database()?;
    let stream = client.create_stream("visits", DataClass::NonPhi)?;
    let appended = client.append(stream, ["x", "y"])?;
    client.append(stream, ["z"])?;
    let sql = "SELECT id, text, CASE id WHEN 1 THEN ?1 END AS extra FROM visits WHERE id < ?2";
    let visits: Vec<Visit> = client.query_as(sql, (2.5, 2))?;
    let visit = |id, text: &str, extra| Visit { id, text: text.to_string(), extra };
    assert_eq!(visits, [visit(0, "x", None), visit(1, "y", Some(2.5))]);

    let sql = "SELECT ?1, ?2, ?3, ?4, ?5";
    let params = ("text", vec![1u8, 2], true, None::<i64>, Value::Int64(7));
    type Cells = (String, Vec<u8>, bool, Option<i64>, u64);
    let rows: Vec<Cells> = client.query_as(sql, params)?;
    assert_eq!(rows, [("text".to_string(), vec![1, 2], true, None, 7)]);

    let e = client.query_as::<(i64,)>("SELECT 'x'", ()).expect_err("text");
    assert_eq!(e.code, ErrorCode::InvalidArgument);
    let e = client.query_as::<(i64,)>("SELECT 1, 2", ()).expect_err("two columns");
    assert!(e.detail.contains('2'), "{e}");
    let count =
        client.query_at("SELECT count(*) FROM visits", (), At::Position(appended.position))?;
    assert_eq!(count.rows_as::<(i64,)>()?, [(2,)]);
    let rows: usize = client
        .query_cursor("SELECT * FROM visits", ())?
        .map(|batch| batch.map(|batch| batch.row_count()))
        .sum::<Result<usize, Error>>()?;
    assert_eq!(rows, 3);
    Ok(())
}

/// Options apply to every call of the client that has them, and to no other client.
#[test]
fn options_stay_with_their_client() -> Result<(), Error> {
    let client = testing::database()?;
    let stream = client.create_stream("s", DataClass::NonPhi)?;
    let impatient = client.with_options(CallOptions {
        timeout_ms: Some(20),
        min_position: u64::MAX / 2,
        stale: false,
    });
    let e = impatient.read(stream, Offset::START, 1).expect_err("no such position yet");
    assert_eq!(e.code, ErrorCode::Timeout);
    assert!(client.read(stream, Offset::START, 1)?.is_empty());
    client.close()?;
    assert_eq!(impatient.list_streams().expect_err("closed").code, ErrorCode::Closed);
    Ok(())
}

/// The operations for operators check their arguments, and a database that is not in a cluster says
/// so.
#[test]
fn a_single_node_has_no_cluster() {
    let client = kimberlite::blocking::Client::connect("memory:").unwrap();
    let transfer = client.change_cluster(kimberlite::ClusterChange::Transfer, "");
    for error in [client.cluster_status().unwrap_err(), transfer.unwrap_err()] {
        assert_eq!(error.code, kimberlite::ErrorCode::InvalidArgument);
        assert!(error.detail.contains("not in a cluster"), "{error}");
    }
    assert!(client.read_log(0, 0, 0).unwrap_err().detail.contains("from_index is 0"));
    assert!(client.copy_log(&Default::default()).unwrap_err().detail.contains("from_index is 0"));
}

/// A decimal is read as its digits, as any type that parses them, or as the nearest number.
#[test]
fn decimals_are_read() {
    let client = testing::database().unwrap();
    let sql = "SELECT decimal(?1, 38, 2), decimal(7, 4, 2), decimal(?2, 38), '7'";
    let result = client.query(sql, ("-12.5", "9".repeat(38))).unwrap();
    let row = result.rows().next().unwrap();
    assert_eq!((row.str(0), row.f64(0), row.i64(1)), (Ok("-12.50"), Ok(-12.5), Ok(7)));
    assert_eq!(row.get(2), Ok(Parsed(10_i128.pow(38) - 1)));
    assert!(row.i64(0).unwrap_err().detail.contains("a decimal"));
    assert!(row.i64(2).is_err() && row.f64(3).is_err() && row.get::<Parsed<u8>>(0).is_err());
}
