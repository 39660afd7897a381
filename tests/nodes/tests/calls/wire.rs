//! Requests as a program in another language writes them.

use std::sync::Arc;

use catga::applications::transport::{CallRequest, CallTransport};
use catga_host::Host;

use crate::fixture::*;

/// The name, the headers and the body of a request, and the status and a part of its response.
type Case<'a> = (&'a str, &'a [(&'a str, &'a str)], &'a str, u16, &'a str);

#[test]
fn json_is_read_as_people_send_it_and_a_wrong_request_records_nothing() {
    run(1, async |host| {
        let (shop, host): (_, Arc<dyn Host>) = (Shop::without_saga(&host).await, host.clone());
        let job = [("Idempotency-Key", &*"a".repeat(64)), ("Catga-Job-Since", "99999999999999")];
        let cases: [Case<'_>; 13] = [
            ("pay.charge", &[("idempotency-key", "k")], r#"{"cents": 5}"#, 200, "5"),
            ("pay.charge", &[("Idempotency-Key", " k ")], "\u{feff}{\"cents\":5}\r\n", 200, "5"),
            (
                "pay.whoami",
                &[("Content-Type", "Application/JSON; charset=utf-8")],
                "",
                200,
                "app:backoffice",
            ),
            ("catga.contract", &[], "", 200, r#""name":"pay.charge","kind":"command","version":1"#),
            ("pay.charge", &[], r#"{"cents": 2000}"#, 409, r#""value":{"TooMuch":1000}"#),
            ("pay.charge", &[], r#"{"cents": 5, "euros": 1}"#, 400, "no field `euros`"),
            ("pay.charge", &[], r#"{"cents": 5} x"#, 400, "trailing characters"),
            ("pay.charge", &[("Catga-Version", "two")], "{}", 400, "`Catga-Version`"),
            ("pay.charge", &[("Catga-Job-Since", "1")], "{}", 400, "`Idempotency-Key`"),
            ("pay.charge", &job, r#"{"cents": 5}"#, 500, "check the clocks"),
            ("pay.whoami", &job, "", 400, "is a query"),
            ("pay.close", &[], "1", 501, "not exported to `backoffice`"),
            ("catga.events", &[], "\u{7f}", 400, "malformed read"),
        ];
        for (name, headers, body, status, text) in cases {
            let (name, headers) = (name.to_owned(), headers.iter().copied().collect());
            let request = CallRequest { name, headers, body: body.to_owned().into() };
            let response = shop
                .calls
                .of("backoffice")
                .call(&host, "payments", request)
                .await
                .expect("a response");
            let body = String::from_utf8_lossy(&response.body);
            assert!(
                response.status == status && body.contains(text),
                "{text}: {} {body}",
                response.status
            );
        }
        assert_eq!(charges(shop.node(PAYMENTS)).await, [5]);
    });
}

#[test]
fn memory_calls_keep_the_contract_of_a_transport() {
    let calls = MemoryCalls::new();
    run(1, async |host| catga_calls::conformance::run(host.clone(), |name| calls.of(name)).await);
}
