//! The schema of a table in the database: its name, its creation, and the removal of former ones.

mod former;
mod name;
mod open;

pub(crate) use self::former::remove_former;
pub(crate) use self::name::schema_name;
pub(crate) use self::open::{open, search_path};

pub(crate) const SELECT_POSITION: &str = "select position from catga_progress";

/// Waits for a transaction that another connection commits, so that the result is final.
pub(crate) const SELECT_FINAL_POSITION: &str = "select position from catga_progress for update";

/// Only one of several transactions from the same position changes the row.
pub(crate) const MOVE_POSITION: &str =
    "update catga_progress set position = $2, used_at = now() where position = $1";

/// Marks the schema as still in use.
pub(crate) const TOUCH: &str = "update catga_progress set used_at = now()";

pub(crate) const SELECT_NOTE: &str = "select value from catga_notes where name = $1";

pub(crate) const WRITE_NOTE: &str = "insert into catga_notes values ($1, $2) \
                                     on conflict (name) do update set value = excluded.value";
