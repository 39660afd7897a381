/// The relative path and the content of each file.
///
/// ```
/// assert!(catga_dashboard::FILES.iter().any(|(path, _)| *path == "index.html"));
/// ```
pub static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));
