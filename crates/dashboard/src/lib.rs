//! The built files of the dashboard, which `catga-http` serves at `/cluster/dashboard/`.
//!
//! Their sources are in the folder `dashboard` of the repository, and `cargo xtask dashboard` builds them. They are
//! committed, so that a program builds without Node.

mod files;

pub use files::FILES;
