//! Maintains the keys that protect personal data, and makes sure that a restore brings no erased person back.
//!
//! Each person's data is encrypted with that person's own key. The journal stores these keys, encrypted in turn with a
//! *root key* that the program supplies. An *erasure* destroys the key of one person, which makes the data unreadable.
//! [`crate::command::people`] does the encrypting and the erasing.
//!
//! - [`root_key_check`]: checks that a starting node has the root keys that the journal uses.
//! - [`rotation`]: encrypts the keys of all people with a new root key.
//! - [`erasures`]: stores the list of erased people with each backup, and repeats these erasures after a restore.
//! - [`later_erasures`]: keeps that list up to date between two backups.
//! - [`noted_directories`]: remembers across a restart where those lists are.
//! - [`typed_id`]: finds the person whose id an operator has typed.

mod erasures;
mod later_erasures;
mod noted_directories;
mod root_key_check;
mod rotation;
mod typed_id;

pub(crate) use self::erasures::{erase_again, read_listed, repeat_listed, with_erased};
pub(crate) use self::later_erasures::LaterErasures;
pub(crate) use self::root_key_check::check_root_keys;
pub(crate) use self::rotation::rotate_keys;
pub(crate) use self::typed_id::find_person;
