use axum::http::header::{ACCEPT, ACCEPT_ENCODING};
use axum::http::{HeaderMap, HeaderValue};
use catga_fuzz::Choices;

use super::{preferred, takes_gzip};

const OFFERS: [&str; 3] = ["application/json", "text/event-stream", "text/plain; version=1"];

#[test]
fn the_offer_with_the_highest_weight_is_chosen() {
    catga_fuzz::target!(5_000, 64, |input: &[u8]| {
        if let Ok(value) = HeaderValue::from_bytes(input) {
            let any = HeaderMap::from_iter([(ACCEPT, value.clone()), (ACCEPT_ENCODING, value)]);
            let _ = (preferred(&any, &OFFERS), takes_gzip(&any));
        }
        let (mut choices, mut request) = (Choices::new(input), HeaderMap::new());
        let weights = OFFERS.map(|_| choices.below(1000));
        for (offer, weight) in OFFERS.iter().zip(weights) {
            let other = choices.one_of(&["", "*/*,", "text/*;q=1, ,", r#"a/b;c="\",text/plain","#]);
            let line = format!("{other}{offer};q=0.{weight:03}");
            request.append(ACCEPT, line.parse().expect("it is visible ASCII"));
        }
        let highest = weights.into_iter().max().filter(|weight| *weight > 0);
        assert_eq!(preferred(&request, &OFFERS).map(|it| weights[it]), highest, "{request:?}");
    });
}
