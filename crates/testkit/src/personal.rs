use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::{
    CipherError, Format, Person, PersonCipher, Personal, StreamKey, Wire, person_id,
};

/// Encrypts `value` for the person `id` as a handler under test does, for given or expected events.
///
/// ```
/// use catga::Personal;
/// use catga_testkit::encrypted;
///
/// let name: Personal<String> = encrypted("customer-17", &"Ann".to_owned());
/// assert_eq!(name.person(), "customer-17");
/// ```
///
/// # Panics
/// When the value cannot be encoded.
pub fn encrypted<T: Wire, F: Format>(id: &(impl StreamKey + ?Sized), value: &T) -> Personal<T, F> {
    let person = test_person(&person_id(id));
    person.encrypt(value).unwrap_or_else(|fault| panic!("{fault}"))
}

/// The person `id` in all tests.
pub(crate) fn test_person(id: &Arc<str>) -> Person {
    Person::new(id.clone(), Bytes::from_static(b"test"), Arc::new(NoCipher))
}

/// Does not encrypt, so that a failed test shows the plain text.
#[derive(Debug)]
pub(crate) struct NoCipher;

impl PersonCipher for NoCipher {
    fn create_key(&self, _: &str) -> Result<Bytes, CipherError> {
        Ok(Bytes::from_static(b"test"))
    }

    fn rotate_key(&self, _: &str, _: &[u8]) -> Result<Option<Bytes>, CipherError> {
        Ok(None)
    }

    fn encrypt(&self, _: &str, _: &[u8], text: &[u8]) -> Result<Bytes, CipherError> {
        Ok(Bytes::copy_from_slice(text))
    }

    fn decrypt(&self, _: &str, _: &[u8], text: &[u8]) -> Result<Vec<u8>, CipherError> {
        Ok(text.to_vec())
    }
}
