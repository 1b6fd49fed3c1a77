//! A removal that the client resends reports the work of all its attempts.

use kimberlite_wire::*;

use super::requests::as_r;
use super::site::*;

fn send(site: &Site, request: Request, start: u64) -> Response {
    site.call(Tagged::from(request).with(tag::START_POSITION, start)).unwrap().body
}

#[test]
fn an_erasure_does_not_count_its_own_attempt_as_an_earlier_call() {
    let site = Site::new(1);
    site.visit(site.stream("visits"), "a a b");
    site.erase(as_r(of_subject("a"))).unwrap();
    let first = site.engine.position();
    for (start, earlier) in [(first, 2), (first, 2), (u64::MAX, 3)] {
        let response = send(&site, Request::Erase(as_r(of_subject("b"))), start);
        let Response::Erase(done) = response else { panic!("{response:?}") };
        assert_eq!((done.erased, done.erased_earlier), (3, earlier));
    }
}

#[test]
fn an_expiry_reports_what_its_first_attempt_removed() {
    let site = Site::new(1);
    let stream = site.stream("visits");
    site.visit(stream, "a b");
    let claim = ClaimReaderRequest { name: "behind".into(), owner: 1, ..Default::default() };
    call!(site, ClaimReader, claim).unwrap();
    site.policy(expiring("", 2));
    site.pass_hours(5);
    let (start, bytes) = (site.engine.position(), site.info(stream).unwrap().data_bytes);
    for _ in 0..2 {
        let response = send(&site, Request::Expire(Default::default()), start);
        let Response::Expire(done) = response else { panic!("{response:?}") };
        assert_eq!((done.expired, done.bytes, done.ranges.len()), (2, bytes, 1));
        assert_eq!(done.readers, ["behind"]);
        site.compact();
    }
    assert_eq!(site.expire().unwrap().expired, 0);
}
