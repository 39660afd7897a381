//! Imports and exports with which a node does not start.

use catga::Builder;

use crate::fixture::*;

#[tokio::test]
async fn each_wrong_declaration_is_named() {
    let calls = MemoryCalls::new();
    let payments = || Catga::builder().service(|_| Payments(Default::default()));
    let events = |name: &str| Import::new(name, calls.of("orders")).events::<(Charged,)>();
    let cases: [(Builder, &str); 10] = [
        (payments().import(import(&calls, "orders")), "an import"),
        (Catga::builder().import(events("a")).import(events("b")), "already copied from `a`"),
        (Catga::builder().import(events("a")).import(events("a")), "imported twice"),
        (Catga::builder().import(events("pay.ments")), "cannot name an application"),
        (Catga::builder().import(events("a").ended("soon")), "a time such as `30d`"),
        (Catga::builder().import(import(&calls, "orders").from_now()), "it has none"),
        (payments().export(Export::new()), "it has no callers"),
        (payments().export(export(&calls)).export(export(&calls)), "a caller of two exports"),
        (Catga::builder().export(export(&calls)), "no service of this node handles `pay.charge`"),
        (payments().import(events("a")).export(export(&calls)), "is a copy from `a`"),
    ];
    for (builder, text) in cases {
        let error = builder.start().await.expect_err(text).to_string();
        assert!(error.contains(text), "{error}");
    }
}
