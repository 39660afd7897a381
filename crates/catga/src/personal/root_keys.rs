use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use catga_vocabulary::{CipherError, PersonCipher};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac::{self, HMAC_SHA256};
use ring::rand::{SecureRandom, SystemRandom};

/// The length of all keys in bytes.
const KEY: usize = 32;

/// The length of the id of a root key in bytes.
const ID: usize = 8;

/// The first byte of an encrypted key.
const LAYOUT: u8 = 1;

/// The root keys of a program, which encrypt the keys of people.
///
/// All nodes need the same keys, in a file outside data directories and backups. Each line is a key of 64 hexadecimal
/// digits, as printed by `openssl rand -hex 32`. The first key encrypts the keys of new people; the others only
/// decrypt. Blank lines and lines that begin with `#` are ignored.
///
/// ```no_run
/// use catga::RootKeys;
/// use catga::prelude::*;
///
/// # async fn example() -> catga::Result<()> {
/// let keys = RootKeys::read("/run/secrets/people.keys")?;
/// let node = Catga::builder().personal_data(keys).start().await?;
/// # Ok(())
/// # }
/// ```
///
/// Each starting node checks that it has the root keys of the other nodes.
pub struct RootKeys(Vec<RootKey>);

struct RootKey {
    /// Derived from the key. Not secret.
    id: [u8; ID],
    key: LessSafeKey,
}

/// Why root keys could not be read.
#[derive(Debug)]
#[non_exhaustive]
pub struct RootKeysError {
    path: Option<PathBuf>,
    reason: Reason,
}

#[derive(Debug)]
enum Reason {
    Io(io::Error),
    /// The number of the key.
    Invalid(usize),
    Duplicate(usize),
    Empty,
}

impl RootKeys {
    /// Reads the keys in the file at `path`.
    ///
    /// # Errors
    /// When the file cannot be read, has no key, or has an invalid line.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, RootKeysError> {
        let path = path.as_ref();
        let text = catga_host::read_text(path).map_err(Reason::Io);
        let keys = text.and_then(|text| Self::of_lines(&text));
        keys.map_err(|reason| RootKeysError { path: Some(path.to_owned()), reason })
    }

    /// Reads the keys in `text`, such as the value of a variable. They may also be separated by blanks.
    ///
    /// # Errors
    /// When there is no key, or an invalid one.
    pub fn parse(text: &str) -> Result<Self, RootKeysError> {
        let keys = Self::of_lines(&text.split_whitespace().collect::<Vec<_>>().join("\n"));
        keys.map_err(|reason| RootKeysError { path: None, reason })
    }

    /// Generates a random key, for tests and in-memory nodes. Data encrypted with it is lost when the process exits.
    ///
    /// # Panics
    /// When the operating system returns no random numbers.
    pub fn random() -> Self {
        let mut key = [0; KEY];
        SystemRandom::new().fill(&mut key).expect("the operating system has random numbers");
        Self(vec![RootKey::new(&key)])
    }

    fn of_lines(text: &str) -> Result<Self, Reason> {
        let mut keys: Vec<RootKey> = Vec::new();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let number = keys.len() + 1;
            let key = RootKey::new(&parse_key(line).ok_or(Reason::Invalid(number))?);
            if keys.iter().any(|other| other.id == key.id) {
                return Err(Reason::Duplicate(number));
            }
            keys.push(key);
        }
        if keys.is_empty() { Err(Reason::Empty) } else { Ok(Self(keys)) }
    }

    /// Encrypts the key of `person` with the current root key.
    fn wrap(&self, person: &str, key: &[u8; KEY]) -> Result<Vec<u8>, CipherError> {
        let root = &self.0[0];
        let mut nonce = [0; NONCE_LEN];
        SystemRandom::new().fill(&mut nonce).map_err(|_| CipherError::NoRandomness)?;
        let mut wrapped = vec![LAYOUT];
        wrapped.extend(root.id);
        wrapped.extend(encrypt_for(&root.key, nonce, person, key)?);
        Ok(wrapped)
    }

    fn unwrap(&self, person: &str, wrapped: &[u8]) -> Result<[u8; KEY], CipherError> {
        let (layout, rest) = wrapped.split_first().ok_or(CipherError::Corrupt)?;
        let (id, encrypted) = rest.split_first_chunk::<ID>().ok_or(CipherError::Corrupt)?;
        if *layout != LAYOUT {
            return Err(CipherError::Corrupt);
        }
        let root = self.0.iter().find(|root| root.id == *id);
        let root = root.ok_or_else(|| CipherError::NoRootKey(hex::encode(id)))?;
        decrypt_for(&root.key, person, encrypted)?.try_into().map_err(|_| CipherError::Corrupt)
    }
}

impl RootKey {
    fn new(key: &[u8; KEY]) -> Self {
        let id = derive(key, b"catga root key id");
        let id = *id.first_chunk().expect("it is longer");
        Self { id, key: cipher(key) }
    }
}

impl PersonCipher for RootKeys {
    fn create_key(&self, person: &str) -> Result<bytes::Bytes, CipherError> {
        let mut key = [0; KEY];
        SystemRandom::new().fill(&mut key).map_err(|_| CipherError::NoRandomness)?;
        Ok(self.wrap(person, &key)?.into())
    }

    fn rotate_key(&self, person: &str, key: &[u8]) -> Result<Option<bytes::Bytes>, CipherError> {
        let unwrapped = self.unwrap(person, key)?;
        if key[1..].starts_with(&self.0[0].id) {
            return Ok(None);
        }
        Ok(Some(self.wrap(person, &unwrapped)?.into()))
    }

    /// Derives the nonce from the plaintext, so that encryption is deterministic, as in SIV modes (RFC 5297).
    /// Different plaintexts share a nonce only if 96 bits of their HMACs collide.
    fn encrypt(&self, person: &str, key: &[u8], text: &[u8]) -> Result<bytes::Bytes, CipherError> {
        let key = self.unwrap(person, key)?;
        let nonce = hmac::sign(&hmac::Key::new(HMAC_SHA256, &derive(&key, b"nonce")), text);
        let nonce = *nonce.as_ref().first_chunk().expect("it is longer");
        Ok(encrypt_for(&cipher(&derive(&key, b"text")), nonce, person, text)?.into())
    }

    fn decrypt(&self, person: &str, key: &[u8], encrypted: &[u8]) -> Result<Vec<u8>, CipherError> {
        let key = self.unwrap(person, key)?;
        decrypt_for(&cipher(&derive(&key, b"text")), person, encrypted)
    }
}

/// Derives a key for one purpose.
fn derive(key: &[u8; KEY], purpose: &[u8]) -> [u8; KEY] {
    let derived = hmac::sign(&hmac::Key::new(HMAC_SHA256, key), purpose);
    *derived.as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}

fn cipher(key: &[u8; KEY]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).expect("the key has the length of AES-256"))
}

/// Returns the nonce, the encrypted `text` and its tag, with `person` as associated data.
fn encrypt_for(
    key: &LessSafeKey,
    nonce: [u8; NONCE_LEN],
    person: &str,
    text: &[u8],
) -> Result<Vec<u8>, CipherError> {
    let mut encrypted = Vec::with_capacity(NONCE_LEN + text.len() + AES_256_GCM.tag_len());
    encrypted.extend(nonce);
    encrypted.extend(text);
    let nonce = Nonce::assume_unique_for_key(nonce);
    let aad = Aad::from(person.as_bytes());
    let tag = key.seal_in_place_separate_tag(nonce, aad, &mut encrypted[NONCE_LEN..]);
    // Fails for more than 64 GiB.
    encrypted.extend(tag.map_err(|_| CipherError::Corrupt)?.as_ref());
    Ok(encrypted)
}

fn decrypt_for(key: &LessSafeKey, person: &str, encrypted: &[u8]) -> Result<Vec<u8>, CipherError> {
    let (nonce, text) = encrypted.split_first_chunk().ok_or(CipherError::Corrupt)?;
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let aad = Aad::from(person.as_bytes());
    let mut text = text.to_vec();
    let opened = key.open_in_place(nonce, aad, &mut text).map_err(|_| CipherError::Corrupt)?;
    let length = opened.len();
    text.truncate(length);
    Ok(text)
}

fn parse_key(line: &str) -> Option<[u8; KEY]> {
    hex::decode(line).ok()?.try_into().ok()
}

impl fmt::Debug for RootKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|root| hex::encode(root.id))).finish()
    }
}

impl fmt::Display for RootKeysError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.path {
            Some(path) => write!(f, "cannot read root keys from {}: ", path.display())?,
            None => f.write_str("cannot read root keys: ")?,
        }
        match &self.reason {
            Reason::Io(error) => error.fmt(f),
            Reason::Invalid(number) => write!(
                f,
                "key {number} is invalid: a key has 64 hexadecimal digits, as `openssl rand -hex 32` prints it"
            ),
            Reason::Duplicate(number) => write!(f, "key {number} is a duplicate of an earlier one"),
            Reason::Empty => f.write_str("there is no key: create one with `openssl rand -hex 32`"),
        }
    }
}

impl std::error::Error for RootKeysError {}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
    const TWO: &str = "f00102030405060708090A0B0C0D0E0F101112131415161718191A1B1C1D1E1F";

    fn keys(text: &str) -> RootKeys {
        RootKeys::parse(text).expect("they are keys")
    }

    #[test]
    fn data_is_decrypted_only_for_its_person() -> Result<(), CipherError> {
        let keys = keys(ONE);
        let ann = keys.create_key("ann")?;
        let bob = keys.create_key("bob")?;
        let encrypted = keys.encrypt("ann", &ann, b"Main Street 1")?;
        assert_eq!(encrypted, keys.encrypt("ann", &ann, b"Main Street 1")?);
        assert_ne!(encrypted, keys.encrypt("ann", &ann, b"Main Street 2")?);
        assert!(!encrypted.windows(8).any(|part| part == b"Main Str"));
        assert_eq!(keys.decrypt("ann", &ann, &encrypted)?, b"Main Street 1");
        for (person, key) in [("bob", &ann), ("ann", &bob), ("bob", &bob)] {
            assert_eq!(keys.decrypt(person, key, &encrypted), Err(CipherError::Corrupt));
        }
        for at in 0..encrypted.len() {
            let mut changed = encrypted.to_vec();
            changed[at] ^= 1;
            assert_eq!(keys.decrypt("ann", &ann, &changed), Err(CipherError::Corrupt));
            assert!(keys.decrypt("ann", &ann, &encrypted[..at]).is_err());
        }
        Ok(())
    }

    #[test]
    fn a_key_is_encrypted_with_the_first_root_key() -> Result<(), CipherError> {
        let key = keys(ONE).create_key("ann")?;
        let encrypted = keys(ONE).encrypt("ann", &key, b"Ann")?;
        assert_eq!(keys(ONE).rotate_key("ann", &key)?, None);
        let both = keys(&format!("{TWO} {ONE}"));
        assert_eq!(both.decrypt("ann", &key, &encrypted)?, b"Ann");
        let rotated = both.rotate_key("ann", &key)?.expect("it had the former root key");
        assert_eq!(keys(TWO).decrypt("ann", &rotated, &encrypted)?, b"Ann");
        let error = keys(TWO).decrypt("ann", &key, &encrypted).expect_err("its root key is gone");
        assert!(matches!(error, CipherError::NoRootKey(_)), "{error}");
        Ok(())
    }

    #[test]
    fn a_file_is_read_as_people_save_it() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let read = |text: String| {
            let path = dir.path().join("people.keys");
            std::fs::write(&path, text).expect("it is written");
            RootKeys::read(path).map(|keys| format!("{keys:?}")).map_err(|error| error.to_string())
        };
        let clean = read(format!("{ONE}\n{TWO}\n"));
        assert_eq!(
            read(format!("\u{feff}# since May\r\n\r\n  {ONE}\t\r\n{}", TWO.to_lowercase())),
            clean
        );
        assert!(clean.is_ok_and(|debug| !debug.contains("0001020304")));
        for (text, why) in [
            ("\n#\n".to_owned(), "no key"),
            (format!("{ONE}\n{TWO}0"), "key 2 is invalid"),
            (format!("{ONE}\n\n{ONE}"), "key 2 is a duplicate"),
        ] {
            let error = read(text).expect_err(why);
            assert!(error.contains(why) && !error.contains("0001020304"), "{error}");
        }
        Ok(())
    }
}
