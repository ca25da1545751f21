//! Name and password with which a client logs in, and the token that it got.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Mutex;

/// Token that a client sends while authentication is disabled. Nodes ignore it until then and
/// refuse it afterwards, so the client never acts as the user that its certificate names.
pub const PLACEHOLDER_TOKEN: Bytes = Bytes::from_static(b"none");

/// Credentials of a user. Clients log in before their first request, and again when the token is
/// refused. Clones share the token.
#[derive(Clone)]
pub struct Login(Arc<LoginState>);

struct LoginState {
    user: String,
    password: String,
    /// Locked during a login, so that a thousand waiting calls cause only one.
    token: Mutex<Option<Bytes>>,
}

impl Login {
    pub fn new(user: impl Into<String>, password: impl Into<String>) -> Login {
        let (user, password) = (user.into(), password.into());
        Login(Arc::new(LoginState { user, password, token: Mutex::default() }))
    }

    pub fn user(&self) -> &str {
        &self.0.user
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("user", &self.user()).finish_non_exhaustive()
    }
}

// These are no methods, because the library exports `Login` with all its methods.
pub fn password(login: &Login) -> &str {
    &login.0.password
}

/// Returns the token, after running `log_in` if there is none.
pub async fn token_or_log_in<E>(
    login: &Login,
    log_in: impl AsyncFnOnce() -> Result<Bytes, E>,
) -> Result<Bytes, E> {
    let mut token = login.0.token.lock().await;
    match &*token {
        Some(token) => Ok(token.clone()),
        // Boxed, because every call contains this future and few run it.
        None => Ok(token.insert(Box::pin(log_in()).await?).clone()),
    }
}

/// Drops a token that a node refused, unless another call has replaced it.
pub async fn forget_token(login: &Login, refused: &Bytes) {
    login.0.token.lock().await.take_if(|token| token == refused);
}
