use catga_servers::{Example, Issuer};
use serde_json::json;

use super::order_of;
use crate::http::{get, post};
use crate::program::{PROGRAM, WAIT};

#[test]
fn tokens_of_a_real_issuer_identify_the_customers() {
    let issuer = Issuer::start().expect("an issuer");
    let url = format!("CATGA__HTTP__TOKENS__ISSUER={}", issuer.url());
    let words = [&url, "CATGA__HTTP__TOKENS__AUDIENCE=orders", PROGRAM, "--nodes", "1"];
    let node = Example::start(&words).expect("it starts");
    let bearer =
        |client, audience| format!("Bearer {}", issuer.token(client, audience).expect("a token"));
    let status =
        |path: &str, bearer: &str| get(node.port(), path, &[("Authorization", bearer)]).status;
    let [ann, bob] = ["ann", "bob"].map(|client| bearer(client, Some("orders")));
    WAIT.blocking_until("the keys are discovered", || status("/orders/customer/ann", &ann) != 503);

    let new = json!({"productId": "tea", "quantity": 1});
    let order = order_of(&post(node.port(), "/orders", &[("Authorization", &ann)], &new));
    assert_eq!(order["customerId"], "ann");
    let path = format!("/orders/{}", order["orderId"].as_str().expect("an id"));
    assert_eq!([status(&path, &ann), status(&path, &bob)], [200, 404]);

    let [(claims, _), (_, signature)] =
        [&ann, &bob].map(|token| token.rsplit_once('.').expect("a JWT"));
    for wrong in
        [bearer("ann", Some("billing")), bearer("ann", None), format!("{claims}.{signature}")]
    {
        assert_eq!(status(&path, &wrong), 401, "{wrong}");
    }
}
