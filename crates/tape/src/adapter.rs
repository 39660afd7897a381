//! What the adapters for databases have in common: the checks of names, formats and sizes, and the parts of a reader.

mod announcements;
mod checks;
mod reader;

pub use announcements::Announcements;
pub use checks::{FirstContact, check_app_name, check_format, check_record_sizes};
pub use reader::RecordReader;
