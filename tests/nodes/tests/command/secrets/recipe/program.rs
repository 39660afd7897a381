use std::time::Duration;

use argon2::{Argon2, PasswordHasher, PasswordVerifier};
use catga::http::{Authentication, AuthenticationError, Principal, Rate, Routes, post, put};
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{NodeHandle, Password, Private, States};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use unicode_normalization::UnicodeNormalization;

// What clients send.

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "account.request-link", check = check_address)]
struct RequestLink { email: String }

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "account.set-password", error = Rejection, check = check_password)]
struct SetPassword { token: Password, password: Password }

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "account.log-in", reply = String, error = Rejection)]
struct LogIn { email: String, password: Password }

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "account.log-out")]
struct LogOut { token: Password }

fn check_address(cmd: &RequestLink, faults: &mut FieldFaults) {
    let is_plain = cmd.email.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"@.+-_'".contains(&byte));
    faults.require(is_plain && cmd.email.contains('@') && cmd.email.len() <= 254, "email", "must be a mail address");
}

fn check_password(cmd: &SetPassword, faults: &mut FieldFaults) {
    faults.require(normalized(&cmd.password).chars().count() >= 15, "password", "must have at least 15 characters");
}

#[derive(DomainError, Debug, thiserror::Error, Serialize, Deserialize)]
enum Rejection {
    #[error("the address or the password is wrong")]
    #[rejection(kind = Unauthenticated)]
    Wrong,
    #[error("the token is unknown, or has ended")]
    #[rejection(kind = Unauthenticated)]
    Ended,
}

// What only the program sends.

#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.mail-link")]
struct MailLink { email: String }

#[derive(Command, Serialize, Deserialize)]
#[command(name = "ticket.issue")]
struct Issue { hash: String, purpose: Purpose, email: String, generation: u32 }

#[derive(Command, Serialize, Deserialize)]
#[command(name = "ticket.end")]
struct End { hash: String }

// What the journal records.

/// `generation` counts the passwords that the account has had.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Account { user: Uuid, password_hash: Private<String>, generation: u32 }

#[derive(Event, Serialize, Deserialize)]
#[event(name = "account.password-set", stream = Account, key = email)]
struct PasswordSet { email: String, account: Account }

#[aggregate(name = "account")]
impl Account {
    fn password_set(&mut self, event: &PasswordSet) { *self = event.account.clone(); }
}

/// What a token permits, while its account has this `generation`. Its key is the hash of the token.
#[derive(Clone, Serialize, Deserialize)]
struct Ticket { purpose: Purpose, email: String, generation: u32, until: Timestamp }

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Purpose { Link, Session }

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ticket.issued", stream = Ticket, key = hash)]
struct Issued { hash: String, ticket: Ticket }

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ticket.ended", stream = Ticket, key = hash)]
struct Ended { hash: String }

#[aggregate(name = "ticket", ended = "1d")]
impl Ticket {
    fn issued(event: &Issued) -> Self { event.ticket.clone() }
    fn ended(&mut self, _event: &Ended) {}
}

struct Accounts { node: NodeHandle, accounts: States<Account>, tickets: States<Ticket> }

#[service]
impl Accounts {
    async fn request_link(&self, cmd: RequestLink, tx: &mut Tx) -> Answer<()> {
        tx.send(MailLink { email: cmd.email.to_ascii_lowercase() }).expires_after(Duration::from_mins(10));
        Ok(())
    }

    async fn mail_link(&self, MailLink { email }: MailLink) -> Answer<()> {
        let node = self.node.get()?;
        let generation = self.accounts.get(&email).await?.map_or(0, |account| account.generation);
        let token = new_token()?;
        node.send(Issue { hash: sha256(&token), purpose: Purpose::Link, email: email.clone(), generation }).await?;
        Ok(send_mail(&email, &format!("Choose your password at https://shop.example/password#{token}")).await?)
    }

    async fn set_password(&self, cmd: SetPassword, tx: &mut Tx) -> Answer<(), Rejection> {
        // No guard is needed: the generation decides whether the link is used, and `tx.load` guards that.
        let link = self.tickets.unguarded().get(&sha256(cmd.token.expose())).await?;
        let link = link.filter(|link| link.purpose == Purpose::Link && tx.now() < link.until).ok_or(Rejection::Ended)?;
        let (user, generation) = match tx.load::<Account>(&link.email).await? {
            Some(account) => (account.user, account.generation),
            None => (tx.new_id(), 0),
        };
        if generation != link.generation {
            return Err(Rejection::Ended.into());
        }
        let hash = with_argon2(move |argon2| argon2.hash_password(normalized(&cmd.password).as_bytes())).await?;
        let password_hash = hash.map_err(Fault::from_error)?.to_string().into();
        let account = Account { user, password_hash, generation: generation + 1 };
        tx.append(PasswordSet { email: link.email, account });
        Ok(())
    }

    async fn log_in(&self, cmd: LogIn) -> Answer<String, Rejection> {
        let node = self.node.get()?;
        let email = cmd.email.to_ascii_lowercase();
        let account = self.accounts.get(&email).await?;
        let verified = with_argon2(move |argon2| {
            let password = normalized(&cmd.password);
            let Some(account) = account else {
                // An unknown address must take as long as a wrong password.
                std::hint::black_box(argon2.hash_password(password.as_bytes()).ok());
                return None;
            };
            argon2.verify_password(password.as_bytes(), account.password_hash.expose().as_str()).ok()?;
            Some(account)
        });
        let generation = verified.await?.ok_or(Rejection::Wrong)?.generation;
        let token = new_token()?;
        let issue = Issue { hash: sha256(&token), purpose: Purpose::Session, email, generation };
        node.send(issue).await.map_err(Failure::into_fault)?;
        Ok(token)
    }

    async fn log_out(&self, cmd: LogOut, tx: &mut Tx) -> Answer<()> {
        let hash = sha256(cmd.token.expose());
        tx.unsend(&("end", &hash));
        self.end(End { hash }, tx).await
    }

    async fn issue(&self, Issue { hash, purpose, email, generation }: Issue, tx: &mut Tx) -> Answer<()> {
        let lifetime = match purpose {
            Purpose::Link => Duration::from_mins(30),
            Purpose::Session => Duration::from_hours(14 * 24),
        };
        tx.send(End { hash: hash.clone() }).after(lifetime).named(&("end", &hash));
        let ticket = Ticket { purpose, email, generation, until: tx.now() + lifetime };
        tx.create(Issued { hash, ticket })?;
        Ok(())
    }

    async fn end(&self, End { hash }: End, tx: &mut Tx) -> Answer<()> {
        if let Some(mut ticket) = tx.find::<Ticket>(&hash).await? {
            ticket.end(Ended { hash });
        }
        Ok(())
    }
}

async fn by_session(node: Node, token: String) -> Result<Principal, AuthenticationError> {
    let ended = || AuthenticationError::invalid("the session has ended: log in again");
    let ticket = node.states::<Ticket>().get(&sha256(&token)).await?;
    let ticket = ticket.filter(|ticket| ticket.purpose == Purpose::Session).ok_or_else(ended)?;
    let account = node.states::<Account>().get(&ticket.email).await?;
    let account = account.filter(|account| account.generation == ticket.generation).ok_or_else(ended)?;
    Ok(Principal::new(account.user.to_string()).with_expiry(ticket.until))
}

fn new_token() -> Result<String, Fault> {
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(Fault::from_error)?;
    Ok(format!("{:032x}", u128::from_le_bytes(random)))
}

fn sha256(token: &str) -> String { hex::encode(Sha256::digest(token)) }

/// One keyboard sends `ñ` as one character, and another as `n` and a tilde. Both must be the same password.
fn normalized(password: &Password) -> String { password.expose().nfc().collect() }

/// A hash takes 19 MiB and many milliseconds. So it runs on a thread of its own, and only two run at once.
async fn with_argon2<T: Send + 'static>(work: impl FnOnce(Argon2) -> T + Send + 'static) -> Result<T, Fault> {
    static RUNNING: Semaphore = Semaphore::const_new(2);
    let permit = RUNNING.acquire().await;
    let thread = tokio::task::spawn_blocking(move || {
        // The thread holds the permit, since it goes on when the client disconnects.
        let _permit = permit;
        work(Argon2::default())
    });
    thread.await.map_err(Fault::from_error)
}

fn accounts() -> catga::Builder {
    Catga::builder().service(|n| Accounts { node: n.node_handle(), accounts: n.states(), tickets: n.states() })
}

fn routes() -> Routes {
    Routes::new("Shop")
        .callers(Authentication::token("Bearer", by_session))
        .route("/links", post::<RequestLink>().anonymous().rate(Rate::per_minute(1).burst(5)))
        .route("/password", put::<SetPassword>().anonymous().rate(Rate::per_minute(10)))
        .route("/login", post::<LogIn>().anonymous().rate(Rate::per_minute(10)))
        .route("/logout", post::<LogOut>().token_is("token"))
}
