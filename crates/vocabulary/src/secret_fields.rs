//! Tells the `Password` fields of a value what to write, and finds out whether the value has secret fields.
//!
//! Serde passes no context to a field, so the thread keeps it while the value is serialized. Outside the functions of
//! this module a password refuses to be serialized. So new code that stores a value cannot store a password by mistake.

use std::cell::Cell;

use serde::ser::{Error, Serializer};

thread_local! {
    static SCOPE: Cell<Scope> = const { Cell::new(Scope::new(Passwords::Refused)) };
}

/// The kinds of secret fields that were serialized.
#[derive(Clone, Copy, Debug)]
pub struct SecretFields {
    pub has_password: bool,
    pub has_private: bool,
}

/// What a password writes.
#[derive(Clone, Copy)]
enum Passwords {
    Refused,
    Blank,
    Clear,
}

#[derive(Clone, Copy)]
struct Scope {
    passwords: Passwords,
    found: SecretFields,
}

impl Scope {
    const fn new(passwords: Passwords) -> Self {
        Self { passwords, found: SecretFields { has_password: false, has_private: false } }
    }
}

/// Restores the enclosing scope, also if a `Serialize` of the program panics.
struct Entered(Scope);

impl Entered {
    #[inline]
    fn new(passwords: Passwords) -> Self {
        Self(SCOPE.replace(Scope::new(passwords)))
    }
}

impl Drop for Entered {
    #[inline]
    fn drop(&mut self) {
        SCOPE.set(self.0);
    }
}

/// Runs `serialize` with an empty text in place of each password. Use it for each hash that is stored.
#[inline]
pub fn with_blank_passwords<T>(serialize: impl FnOnce() -> T) -> (T, SecretFields) {
    let _entered = Entered::new(Passwords::Blank);
    let result = serialize();
    (result, SCOPE.get().found)
}

/// Runs `serialize` with the real passwords. Use it only for a message on the way to its handler.
#[inline]
pub fn with_passwords<T>(serialize: impl FnOnce() -> T) -> T {
    let _entered = Entered::new(Passwords::Clear);
    serialize()
}

/// Notes that the value has a `Private` field.
#[inline]
pub fn note_private() {
    let mut scope = SCOPE.get();
    scope.found.has_private = true;
    SCOPE.set(scope);
}

/// Writes `password` as the current scope demands.
///
/// # Errors
/// Outside a scope.
pub fn serialize_password<S: Serializer>(password: &str, serializer: S) -> Result<S::Ok, S::Error> {
    let mut scope = SCOPE.get();
    scope.found.has_password = true;
    SCOPE.set(scope);
    match scope.passwords {
        Passwords::Clear => serializer.serialize_str(password),
        Passwords::Blank => serializer.serialize_str(""),
        Passwords::Refused => Err(S::Error::custom(
            "a `Password` is never stored, so it cannot be part of an event, a reply, a job or a saga; use a slow, \
             salted hash of it there",
        )),
    }
}
