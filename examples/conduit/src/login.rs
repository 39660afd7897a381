//! Passwords and sessions. The journal has a slow hash of each password, and the SHA-256 of each token.

use std::time::Duration;

use argon2::{Argon2, PasswordHasher, PasswordVerifier};
use catga::http::{AuthenticationError, Principal};
use catga::prelude::*;
use catga::{Password, Private};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use unicode_normalization::UnicodeNormalization;
use utoipa::ToSchema;

use crate::users::{Settings, User};
use crate::{Conduit, Rejection};

const SESSION_LENGTH: Duration = Duration::from_secs(14 * 24 * 3600);

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "user.log-in", reply = UserReply, error = Rejection)]
pub struct LogIn {
    user: Credentials,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Credentials {
    email: String,
    password: Password,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "user.get", reply = UserReply, error = Rejection)]
pub struct GetUser {
    viewer: Uuid,
    token: Password,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct UserReply {
    user: Account,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Account {
    #[serde(flatten)]
    settings: Settings,
    token: String,
}

#[derive(Event, Clone, Serialize, Deserialize)]
#[event(name = "session.begun", stream = Session, key = digest)]
struct LoggedIn {
    digest: String,
    user: Uuid,
    /// A new password has another hash, which ends the session.
    hash: Private<String>,
    until: Timestamp,
}

#[derive(Clone)]
struct Session(LoggedIn);

#[aggregate(name = "session")]
impl Session {
    fn logged_in(event: &LoggedIn) -> Self {
        Self(event.clone())
    }
}

#[service(part)]
impl Conduit {
    async fn log_in(&self, LogIn { user: given }: LogIn) -> Answer<UserReply, Rejection> {
        let email = normal(given.email.trim()).to_lowercase();
        let user = self.users.by(User::EMAIL).is(email).first().await?;
        let Some(user) = user else {
            // An unknown address must take as long as a wrong password.
            hash_password(given.password).await?;
            return Err(Rejection::WrongLogin.into());
        };
        let hash = user.hash.expose().clone();
        let verify = move |argon2: Argon2| {
            argon2.verify_password(normal(given.password.expose()).as_bytes(), hash.as_str())
        };
        with_argon2(verify).await?.map_err(|_| Rejection::WrongLogin)?;
        self.begin_session(user).await
    }

    async fn get_user(&self, query: GetUser) -> Answer<UserReply, Rejection> {
        let settings = self.users.get(&query.viewer).await?.ok_or(Rejection::NotFound)?.settings;
        Ok(UserReply { user: Account { settings, token: query.token.expose().into() } })
    }
}

impl Conduit {
    pub async fn hash_of_session(&self, token: &Password) -> Answer<Private<String>, Rejection> {
        let session = self.node.get()?.states::<Session>().get(&digest(token.expose())).await?;
        Ok(session.ok_or(Rejection::WrongLogin)?.0.hash)
    }

    pub async fn begin_session(&self, user: User) -> Answer<UserReply, Rejection> {
        let node = self.node.get()?;
        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(Fault::from_error)?;
        let token: String = random.iter().map(|byte| format!("{byte:02x}")).collect();
        let until = Timestamp::from_millis(node.host().wall_ms()) + SESSION_LENGTH;
        node.publish(LoggedIn { digest: digest(&token), user: user.id, hash: user.hash, until })
            .await?;
        Ok(UserReply { user: Account { settings: user.settings, token } })
    }
}

pub async fn authenticate(node: Node, token: String) -> Result<Principal, AuthenticationError> {
    let ended = || AuthenticationError::invalid("the session has ended: log in again");
    let Session(session) = node.states().get(&digest(&token)).await?.ok_or_else(ended)?;
    let user = node.states::<User>().get(&session.user).await?;
    user.filter(|user| user.hash == session.hash).ok_or_else(ended)?;
    Ok(Principal::new(session.user.to_string()).with_expiry(session.until))
}

/// One keyboard types `ñ` as one character, and another as two.
pub fn normal(text: &str) -> String {
    text.nfc().collect()
}

fn digest(token: &str) -> String {
    hex::encode(Sha256::digest(token))
}

pub async fn hash_password(password: Password) -> Result<Private<String>, Fault> {
    let text = normal(password.expose());
    let hash = with_argon2(move |argon2| argon2.hash_password(text.as_bytes()));
    Ok(hash.await?.map_err(Fault::from_error)?.to_string().into())
}

/// A hash takes 19 MiB and many milliseconds. So it runs on another thread, and only two run at once.
async fn with_argon2<T: Send + 'static>(
    work: impl FnOnce(Argon2) -> T + Send + 'static,
) -> Result<T, Fault> {
    static RUNNING: Semaphore = Semaphore::const_new(2);
    let permit = RUNNING.acquire().await;
    let thread = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        work(Argon2::default())
    });
    thread.await.map_err(Fault::from_error)
}
