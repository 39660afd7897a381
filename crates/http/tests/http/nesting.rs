use crate::order_routes::start;

/// Deep enough to overflow the stack of a recursive parser.
const DEPTH: usize = 100_000;

#[tokio::test]
async fn a_deeply_nested_body_is_rejected() {
    let shop = start().await;
    let within = |before: &str, open: &str, close: &str| {
        format!("{before}{}{}", open.repeat(DEPTH), close.repeat(DEPTH))
    };
    let bodies = [
        within("", "[", "]"),
        within("", "{\"a\":", "}"),
        within("{\"customerId\":\"C\",\"items\":", "[", "]"),
        // An unknown field.
        within(
            "{\"customerId\":\"C\",\"items\":[{\"productId\":\"P\",\"quantity\":1}],\"x\":",
            "[",
            "]",
        ) + "}",
        within("{\"x\":", "{\"a\":", "}"),
        // Without an end.
        "[".repeat(DEPTH),
        "{\"a\":".repeat(DEPTH),
    ];
    for body in &bodies {
        let got = shop.send("POST /orders", &[], body).await;
        assert_eq!(got.status, 400, "{}: {got:?}", &body[..40]);
        // A path parameter takes another way through the parser.
        let path = "POST /orders/0198f0a0-0000-7000-8000-000000000000/cancel";
        let got = shop.send(path, &[], body).await;
        assert_eq!(got.status, 400, "{}: {got:?}", &body[..40]);
    }
    assert_eq!(shop.order(&[], "C").await.status, 201);
}
