//! Looks after the keys of people: checks and rotates the root keys, repeats erasures after a restore, and finds the
//! person whom an operator means.

mod erasures;
mod later_erasures;
mod root_key_check;
mod rotation;
mod typed_id;

pub(crate) use self::erasures::{erase_again, with_erased};
pub(crate) use self::later_erasures::LaterErasures;
pub(crate) use self::root_key_check::check_root_keys;
pub(crate) use self::rotation::rotate_keys;
pub(crate) use self::typed_id::find_person;
