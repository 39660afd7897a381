use std::error::Error;
use std::sync::{Arc, mpsc};
use std::time::{Duration, UNIX_EPOCH};

use catga_host::BoxFuture;
use rdkafka::ClientConfig;
use rdkafka::client::OAuthToken;
use tokio::runtime::Handle;

/// How long the program may take for a token. It is less than the time of a call, so that the cause is reported.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) type TokenError = Box<dyn Error + Send + Sync>;

type Tokens = dyn Fn() -> BoxFuture<'static, Result<KafkaToken, TokenError>> + Send + Sync;

/// A bearer token, for [`Kafka::oauth_bearer`](crate::Kafka::oauth_bearer).
#[derive(Clone)]
pub struct KafkaToken {
    value: String,
    lifetime: Duration,
}

/// A login by SASL.
#[derive(Clone)]
pub(crate) enum Login {
    Password { mechanism: &'static str, user: String, password: String },
    Bearer(Arc<Tokens>),
}

impl KafkaToken {
    /// A token that is valid for `lifetime` from now on, which an issuer calls `expires_in`.
    pub fn new(value: impl Into<String>, lifetime: Duration) -> Self {
        Self { value: value.into(), lifetime }
    }
}

impl Login {
    pub(crate) fn configure(&self, config: &mut ClientConfig) {
        match self {
            Self::Password { mechanism, user, password } => config
                .set("sasl.mechanism", *mechanism)
                .set("sasl.username", user)
                .set("sasl.password", password),
            Self::Bearer(_) => config.set("sasl.mechanism", "OAUTHBEARER"),
        };
    }

    /// Asks the program for a token, in a task of its `runtime`. Blocks.
    pub(crate) fn token(&self, runtime: &Handle) -> Result<OAuthToken, TokenError> {
        let Self::Bearer(tokens) = self.clone() else { return Err("it has a password".into()) };
        let (tx, rx) = mpsc::sync_channel(1);
        let task = runtime.spawn(async move { tx.send(tokens().await).is_ok() });
        let answer = rx.recv_timeout(TOKEN_TIMEOUT);
        task.abort();
        let KafkaToken { value, lifetime } = answer.map_err(|_| {
            format!("the function of `oauth_bearer` has panicked, or took {TOKEN_TIMEOUT:?}")
        })??;
        // librdkafka computes with microseconds in 64 bits.
        let end = UNIX_EPOCH.elapsed()? + lifetime.min(Duration::from_secs(u32::MAX.into()));
        Ok(OAuthToken {
            token: value.trim().to_owned(),
            // A broker takes the principal from the token.
            principal_name: "catga".to_owned(),
            lifetime_ms: end.as_millis().try_into()?,
        })
    }
}

// Without the token.
catga_host::debug_fields!(KafkaToken { lifetime, .. });
