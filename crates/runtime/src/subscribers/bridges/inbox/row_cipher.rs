//! Encrypts the body of a row that a table of commands keeps for a restore of the journal.
//!
//! The body may have the data of any person. So a node with root keys leaves it as unreadable as the files of the
//! journal leave the data of an erased person: only a root key decrypts it. A restored journal has repeated its
//! erasures before it gets the row again, so `tx.person` then refuses the data.
//!
//! The stored form is `encrypted KEY.BODY`, with both parts in base64. The key is itself encrypted with a root key. It
//! cannot be a person's key, which the backup may lack.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use catga_broker::{BrokerMessage, CommandRow, Unavailable};
use catga_vocabulary::{CipherError, PersonCipher};

/// The pseudo-person whose keys encrypt rows. No real person has this id, since `%` is escaped in those.
const ANY_ROW: &str = "%row";

/// Encrypts and decrypts the rows of one connection.
pub(super) struct RowCipher<'a> {
    /// The cipher with the key for new bodies. `None` if the program has no root keys.
    keyed: Option<(&'a dyn PersonCipher, Bytes)>,
}

impl<'a> RowCipher<'a> {
    pub(super) fn new(cipher: Option<&'a Arc<dyn PersonCipher>>) -> Result<Self, Unavailable> {
        let Some(cipher) = cipher else { return Ok(Self { keyed: None }) };
        let key = cipher.create_key(ANY_ROW).map_err(cannot_encrypt)?;
        Ok(Self { keyed: Some((&**cipher, key)) })
    }

    /// The text to keep in place of `body`; `None` if the body stays as it is.
    pub(super) fn encrypt(&self, body: &[u8]) -> Result<Option<String>, Unavailable> {
        let Some((cipher, key)) = &self.keyed else { return Ok(None) };
        let encrypted = cipher.encrypt(ANY_ROW, key, body).map_err(cannot_encrypt)?;
        // The cipher of the test kit returns its input, so that a test can read the rows.
        if encrypted == body {
            return Ok(None);
        }
        let key = BASE64_STANDARD.encode(key);
        let encrypted = BASE64_STANDARD.encode(encrypted);
        Ok(Some(format!("{}{key}.{encrypted}", CommandRow::ENCRYPTED)))
    }

    /// Gives `row` its plain body back, if it is encrypted.
    pub(super) fn decrypt(&self, row: &mut BrokerMessage) -> Result<(), Unavailable> {
        let Some((key, encrypted)) = parse(&row.body) else { return Ok(()) };
        let decrypted = match &self.keyed {
            Some((cipher, _)) => {
                cipher.decrypt(ANY_ROW, &key, &encrypted).map_err(|error| error.to_string())
            }
            None => Err("this node has no root keys: call `.personal_data(…)`".to_owned()),
        };
        let id = row.id.as_deref().unwrap_or_default();
        let unreadable = |why| {
            Unavailable::new(format!(
                "cannot decrypt the row {id}, which the restore has lost: {why}. To give its command up, delete the row"
            ))
        };
        row.body = decrypted.map_err(unreadable)?.into();
        Ok(())
    }
}

/// The key and the ciphertext in `body`; `None` if it lacks the stored form.
pub(crate) fn parse(body: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let parts = body.strip_prefix(CommandRow::ENCRYPTED.as_bytes())?;
    let (key, encrypted) = str::from_utf8(parts).ok()?.split_once('.')?;
    Some((BASE64_STANDARD.decode(key).ok()?, BASE64_STANDARD.decode(encrypted).ok()?))
}

fn cannot_encrypt(error: CipherError) -> Unavailable {
    Unavailable::new(format!("cannot encrypt a row: {error}"))
}
