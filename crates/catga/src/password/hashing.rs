//! Hashes a password with Argon2id, and compares one with such a hash.

use argon2::{Argon2, PasswordHasher, PasswordVerifier};
use catga_vocabulary::Fault;
use tokio::sync::Semaphore;
use unicode_normalization::UnicodeNormalization;

use super::Password;
use crate::Private;

/// A hash takes 19 MiB and a core for many milliseconds, so a flood of logins must wait.
static RUNNING: Semaphore = Semaphore::const_new(2);

impl Password {
    /// Computes a slow, salted hash to store: Argon2id with 19 MiB and two passes, as a PHC string.
    ///
    /// It runs on a blocking thread of tokio, and at most two hashes run at once in a process.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), catga::Fault> {
    /// use catga::Password;
    ///
    /// let hash = Password::from("open sesame").hash().await?;
    /// assert!(Password::from("open sesame").matches(Some(&hash)).await?);
    /// assert!(!Password::from("open barley").matches(Some(&hash)).await?);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// When the operating system has no random numbers for the salt.
    pub async fn hash(&self) -> Result<Private<String>, Fault> {
        let text = self.normalized();
        let hash = run(move |argon2| argon2.hash_password(text.as_bytes())).await?;
        Ok(hash.map_err(Fault::from_error)?.to_string().into())
    }

    /// True if `hash` is a [`hash`](Self::hash) of this password. Pass `None` for an unknown account: the result is then
    /// false after the same time, so that a client cannot tell which accounts exist.
    ///
    /// # Errors
    /// When `hash` is not a PHC string of Argon2.
    pub async fn matches(&self, hash: Option<&Private<String>>) -> Result<bool, Fault> {
        let Some(hash) = hash.cloned() else { return self.hash().await.map(|_| false) };
        let text = self.normalized();
        let verify = move |argon2: Argon2<'_>| {
            argon2.verify_password(text.as_bytes(), hash.expose().as_str())
        };
        match run(verify).await? {
            Ok(()) => Ok(true),
            Err(argon2::password_hash::Error::PasswordInvalid) => Ok(false),
            Err(error) => {
                Err(Fault::internal(format!("cannot read the stored hash of a password: {error}")))
            }
        }
    }

    /// The number of its characters, as they are hashed. Use it to require a least length.
    pub fn char_count(&self) -> usize {
        self.expose().nfc().count()
    }

    /// One keyboard sends `ñ` as one character, and another as `n` and a tilde. Both must be the same password.
    fn normalized(&self) -> String {
        self.expose().nfc().collect()
    }
}

async fn run<T: Send + 'static>(
    work: impl FnOnce(Argon2<'static>) -> T + Send + 'static,
) -> Result<T, Fault> {
    let permit = RUNNING.acquire().await;
    let thread = tokio::task::spawn_blocking(move || {
        // The thread holds the permit, since it goes on when the client disconnects.
        let _permit = permit;
        work(Argon2::default())
    });
    thread.await.map_err(Fault::from_error)
}
