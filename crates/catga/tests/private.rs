//! The value of a private field is in no line of the log and in no error.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs::{self, File};
use std::sync::Arc;

use catga::axum::body::{Body, to_bytes};
use catga::axum::http::Request;
use catga::http::post;
use catga::prelude::*;
use catga::{Private, Routes};
use tower::ServiceExt;
use tracing_subscriber::fmt::format::FmtSpan;
use utoipa::ToSchema;

const CARD: u64 = 4_111_111_111_111_111;

#[derive(Debug, Command, Serialize, Deserialize, ToSchema)]
#[command(name = "card.save", reply = bool)]
struct SaveCard {
    #[schema(value_type = u64)]
    card: Private<u64>,
    panics: bool,
    #[schema(value_type = Option<Object>)]
    shares: Option<Private<BTreeMap<String, Share>>>,
}

#[derive(Serialize, Deserialize)]
struct Share {
    cents: Option<u32>,
}

#[derive(Debug, Event, Serialize, Deserialize)]
#[event(name = "card.saved", stream = Wallet, key = wallet)]
struct CardSaved {
    wallet: Uuid,
    card: Private<u64>,
}

#[derive(Clone, Debug)]
struct Wallet;

#[aggregate(name = "wallet")]
impl Wallet {
    fn saved(_: &CardSaved) -> Self {
        Self
    }
}

struct Wallets;

#[service]
impl Wallets {
    async fn save(&self, command: SaveCard, tx: &mut Tx) -> Answer<bool> {
        assert!(!command.panics, "cannot save {command:?}");
        let event = CardSaved { wallet: tx.new_id(), card: command.card };
        tracing::info!(?command, ?event, "saving");
        tx.create(event)?;
        Ok(*command.card.expose() == CARD)
    }
}

#[test]
fn the_error_of_a_validator_is_hidden_whatever_it_says() {
    #[derive(Deserialize)]
    #[serde(try_from = "String")]
    struct Address;

    impl TryFrom<String> for Address {
        type Error = String;

        fn try_from(text: String) -> Result<Self, String> {
            Err(format!("missing field `{text}`"))
        }
    }

    let read = serde_json::from_str::<Private<Address>>(r#""secret""#);
    assert_eq!(read.err().map(|it| it.to_string()).as_deref(), Some("invalid private value"));
}

#[tokio::test]
async fn a_private_value_reaches_the_handler_and_no_log_or_error() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let log = dir.path().join("log");
    let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::TRACE);
    subscriber.with_span_events(FmtSpan::FULL).with_writer(Arc::new(File::create(&log)?)).init();
    let node = Catga::builder().service(|_| Wallets).start().await?;
    let router =
        Routes::new("Wallets").route("/cards", post::<SaveCard>()).into_router(node.clone())?;
    for (body, status, expected) in [
        (format!(r#"{{"card": {CARD}, "panics": false}}"#), 200, "true"),
        (format!(r#"{{"card": {CARD}, "panics": true}}"#), 500, "panicked"),
        (format!(r#"{{"card": "{CARD}", "panics": false}}"#), 400, "invalid private value"),
        (r#"{"panics": false}"#.to_owned(), 400, r#""detail":"card: is required""#),
        (format!(r#"{{"shares": {{"{CARD}": 1}}}}"#), 400, "invalid private value"),
        (format!(r#"{{"shares": {{"{CARD}": {{"x": 1}}}}}}"#), 400, "shares.•••.x"),
    ] {
        let request = Request::post("/cards").header("content-type", "application/json");
        let response = router.clone().oneshot(request.body(Body::from(body))?).await?;
        let found = response.status().as_u16();
        let text = String::from_utf8(to_bytes(response.into_body(), usize::MAX).await?.into())?;
        assert!(found == status && text.contains(expected), "{found} {text}");
        assert!(!text.contains(&CARD.to_string()), "{text}");
    }
    node.shutdown().await;
    let log = fs::read_to_string(log)?;
    assert!(log.contains("cannot save SaveCard { card: •••") && log.contains("CardSaved"), "{log}");
    assert!(!log.contains(&CARD.to_string()), "{log}");
    Ok(())
}
