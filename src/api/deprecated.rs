//! Former names of methods, for programs written against the released library.

use crate::client::ClientError;
use crate::client::FailureDetails;
use crate::grpc::watch::Hub;
use crate::rpc::LogThrottle;

#[doc(hidden)]
impl ClientError {
    #[deprecated(note = "renamed to `details`")]
    pub fn trouble(&self) -> Option<&FailureDetails> {
        self.details()
    }
}

#[doc(hidden)]
impl Hub {
    #[deprecated(note = "renamed to `idle`")]
    pub async fn rests(&self) {
        self.idle().await
    }
}

#[doc(hidden)]
impl LogThrottle {
    #[deprecated(note = "renamed to `allow`")]
    pub fn speak(&self) -> Option<u64> {
        self.allow()
    }
}
