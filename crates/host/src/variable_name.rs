//! Normalizes the names of environment variables, to detect misspelled names.

/// `name` without the blanks, byte-order marks and other invisible characters around it. A tool that loads a file
/// of variables may leave the mark of the file in the first name, which no component would then find.
///
/// ```
/// assert_eq!(catga_host::visible_name("\u{feff}PORT "), "PORT");
/// ```
pub fn visible_name(name: &str) -> &str {
    name.trim_matches(|c: char| !c.is_ascii_graphic() && !c.is_alphanumeric())
}

/// The [visible name](visible_name) in lower case and without the separators of words.
///
/// ```
/// assert_eq!(catga_host::folded_name(" Http__Api-Keys"), "httpapikeys");
/// ```
pub fn folded_name(name: &str) -> String {
    visible_name(name).to_lowercase().replace(['_', '-'], "")
}
