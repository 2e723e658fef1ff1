//! Finds credentials in a shell command and in its output. The entry point is
//! [`mask_credentials`].

const MASK: &str = "***";
/// A variable or an option has a secret value if its name contains one of these.
const SECRET_NAMES: [&str; 5] = ["pass", "secret", "token", "key", "credential"];
/// Masking every occurrence of a shorter value would make the text unreadable.
const MIN_SECRET_BYTES: usize = 4;

/// Masks the credentials that `script` or `output` assigns to a variable, gives to an option or
/// writes in a URL, wherever they occur in `output`.
pub fn mask_credentials(output: &str, script: &str) -> String {
    let lines = script.lines().chain(output.lines());
    let mut secrets: Vec<&str> =
        lines.flat_map(|line| find_named_values(line).chain(find_url_secrets(line))).collect();
    secrets.retain(|secret| secret.len() >= MIN_SECRET_BYTES);

    // One may be a part of another.
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    secrets.into_iter().fold(output.to_owned(), |text, secret| text.replace(secret, MASK))
}

/// Returns the values in `NAME=VALUE` and `--NAME VALUE` that have the name of a secret.
fn find_named_values(line: &str) -> impl Iterator<Item = &str> {
    line.match_indices(['=', ' ']).filter_map(|(at, separator)| {
        let is_name_char = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
        let name = line[..at].rsplit(|c| !is_name_char(c)).next()?.to_ascii_lowercase();

        let has_value = separator == "=" || name.starts_with("--");
        let is_secret = SECRET_NAMES.iter().any(|word| name.contains(word));
        (has_value && is_secret && !name.ends_with("file")).then(|| first_word(&line[at + 1..]))
    })
}

/// Returns the first word of `text`, or the content of the quotes with which it begins.
fn first_word(text: &str) -> &str {
    let mut pieces = match text.chars().next() {
        Some(quote @ ('"' | '\'')) => text[1..].split([quote; 3]),
        _ => text.split([' ', '\t', ';']),
    };
    pieces.next().unwrap_or_default()
}

/// Returns the password of each URL, or its user if it has none, because that may be a token.
fn find_url_secrets(line: &str) -> impl Iterator<Item = &str> {
    line.split("://").skip(1).filter_map(|rest| {
        let (user_info, _) = rest.split(char::is_whitespace).next()?.rsplit_once('@')?;
        Some(user_info.split_once(':').map_or(user_info, |(_, password)| password))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_secrets_of_the_script_are_masked_wherever_they_appear() {
        for script in [
            "export RESTIC_PASSWORD=hunter2; restic backup .",
            "A=1 AWS_SECRET_ACCESS_KEY='hunter2' rclone sync",
            "rclone sync --sftp-pass \"hunter2\" a b",
            "restic -r rest:https://backup:hunter2@example.com/ backup",
        ] {
            assert_eq!(mask_credentials("hunter2 is wrong", script), "*** is wrong", "{script}");
        }
        assert_eq!(mask_credentials("no: two words", "PASSWORD='two words' x"), "no: ***");
    }

    #[test]
    fn secrets_from_other_files_are_masked_by_their_form() {
        assert_eq!(
            mask_credentials("GET https://me:a/b@c@example.com/x: 401\nAPI_TOKEN=abcdef", ""),
            "GET https://me:***@example.com/x: 401\nAPI_TOKEN=***"
        );
    }

    #[test]
    fn ordinary_messages_stay_readable() {
        let output = "Fatal: wrong password or no key found in /root/password for backup@host";
        let script = "RESTIC_PASSWORD_FILE=/root/password restic -r sftp:backup@host:mfs";
        assert_eq!(mask_credentials(output, script), output);
    }
}
