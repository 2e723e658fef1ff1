//! Predicates that classify libssh2's error codes (libssh2.h, `LIBSSH2_ERROR_*`). They are built on
//! [`has_error_code`].

use ssh2::{Error, ErrorCode};

/// Returns the message of a libssh2 error, without its code.
pub(super) fn ssh_error_message(error: &Error) -> String {
    // libssh2 gives only this message when the connection ends while a channel is being opened
    // (channel.c).
    let ended = is_disconnected(error) && error.message() == "Unexpected error";
    if ended { "the server closed the connection" } else { error.message() }.to_owned()
}

/// Returns whether `error` is a session error with one of these codes.
fn has_error_code(error: &Error, codes: &[i32]) -> bool {
    matches!(error.code(), ErrorCode::Session(code) if codes.contains(&code))
}

/// Returns whether the error is EAGAIN, so that the operation must be repeated once the socket is
/// ready.
pub(super) fn is_would_block(error: &Error) -> bool {
    has_error_code(error, &[-37])
}

/// Returns whether the peer closed or broke the connection: no banner received (-2, -1),
/// SOCKET_SEND, SOCKET_DISCONNECT or SOCKET_RECV.
pub(super) fn is_disconnected(error: &Error) -> bool {
    has_error_code(error, &[-1, -2, -7, -13, -43])
}

/// Returns whether the error is KEX_FAILURE: both sides have no key exchange, host key, cipher or
/// MAC algorithm in common, or the peer disconnected before listing its own.
pub(super) fn is_key_exchange_failure(error: &Error) -> bool {
    has_error_code(error, &[-5])
}

/// Returns whether the peer did not respond in time: TIMEOUT or SOCKET_TIMEOUT.
pub(super) fn is_timeout(error: &Error) -> bool {
    has_error_code(error, &[-9, -30])
}

/// Returns whether the peer refused an authentication attempt: AUTHENTICATION_FAILED or
/// PUBLICKEY_UNVERIFIED.
pub(super) fn is_auth_refused(error: &Error) -> bool {
    has_error_code(error, &[-18, -19])
}

/// Returns whether the peer never answered an authentication attempt. libssh2 uses the same code as
/// for a refused key, so the message decides.
pub(super) fn is_auth_unanswered(error: &Error) -> bool {
    has_error_code(error, &[-19]) && error.message().starts_with("Waiting for")
}

/// Returns whether the peer accepted the public key but did not complete the login, according to
/// libssh2's message. This happens when another method is required after the key.
pub(super) fn is_partial_key_success(error: &Error) -> bool {
    has_error_code(error, &[-19]) && error.message().starts_with("Invalid signature")
}

/// Returns whether the private key could not be read: FILE or KEYFILE_AUTH_FAILED. For an encrypted
/// key, this means a wrong passphrase.
pub(super) fn is_unreadable_key(error: &Error) -> bool {
    has_error_code(error, &[-16, -48])
}

/// Returns whether the peer refused to open a channel: CHANNEL_FAILURE.
pub(super) fn is_channel_refused(error: &Error) -> bool {
    has_error_code(error, &[-21])
}
