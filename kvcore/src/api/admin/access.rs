//! Administration of users, roles and tokens.

use kvcore_client::Misuse;
use kvcore_rpc::message;
use kvcore_state::metadata::AccessList;
use kvcore_types::Error;
use kvcore_types::access::{AccessChange, TokenHash, new_token};

use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;

impl Client {
    /// Changes users, roles or tokens. Reachable nodes apply the change before this returns, all others within 2 s.
    ///
    /// # Errors
    /// `PermissionDenied` unless the caller is an administrator; `NotFound`; `InvalidArgument` for a bad or built-in name;
    /// `TooLarge`; `Unsupported` before an upgrade is finalized; `Unavailable`, `Timeout`, `Closed`, `Cancelled`.
    pub fn change_access(&self, mut change: AccessChange, options: CallOptions) -> Op<()> {
        // A whole token is accepted in place of its id, and its secret must not reach the audit log.
        if let AccessChange::RevokeToken { id } = &mut change
            && let Some(inner) = id.trim().trim_start_matches("dkv_").split('_').next()
        {
            *id = inner.to_owned();
        }
        self.send_change(change, &options, ())
    }

    /// Creates a token for a user. It cannot be shown again: only its hash leaves this process.
    ///
    /// # Errors
    /// As [`change_access`](Client::change_access).
    pub fn create_token(&self, user: &str, options: CallOptions) -> Op<String> {
        match new_token() {
            Ok((token, id)) => {
                let change = AccessChange::AddToken {
                    user: user.into(),
                    id,
                    hash: TokenHash::of(token.as_bytes()),
                };
                self.send_change(change, &options, token)
            }
            Err(error) => Op::ready(Err(error)),
        }
    }

    /// All users and roles.
    ///
    /// # Errors
    /// As [`change_access`](Client::change_access).
    pub fn access_list(&self, options: CallOptions) -> Op<AccessList> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            let response = client.request(message::ListAccess {}.into(), timeout).await?;
            kvcore_node::parse(&message::AccessListed::try_from(response)?.json)
        })
    }

    fn send_change<T: Send + 'static>(
        &self,
        change: AccessChange,
        options: &CallOptions,
        result: T,
    ) -> Op<T> {
        let timeout = self.timeout(options);
        self.start(move |client| async move {
            let json = serde_json::to_vec(&change)
                .map_err(|error| Error::internal("cannot encode the change").because(error))?;
            client.request(message::ChangeAccess { json: json.into() }.into(), timeout).await?;
            if matches!(&change, AccessChange::GrantPrefix { prefix, .. } if Misuse::is_glob(prefix))
            {
                Misuse::GlobInGrant.warn_async().await;
            }
            Ok(result)
        })
    }
}
