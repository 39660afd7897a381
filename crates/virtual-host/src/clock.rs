use catga_vocabulary::Timestamp;

/// The default time of a test: 2026-01-01T00:00:00Z.
pub const START: Timestamp = Timestamp::from_millis(1_767_225_600_000);

/// Parses an RFC 3339 time.
///
/// ```
/// use catga_virtual_host::time;
///
/// assert!(time("2026-11-21T09:30:00Z") < time("2026-11-21T09:30:00.001Z"));
/// ```
///
/// # Panics
/// If the text is not an RFC 3339 time.
#[track_caller]
pub fn time(rfc3339: &str) -> Timestamp {
    match rfc3339.parse() {
        Ok(time) => time,
        Err(error) => panic!("{error}"),
    }
}
