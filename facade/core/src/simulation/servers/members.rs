//! Membership changes in a simulated Raft group.

use super::SimulatedServers;
use super::server::{Server, member_id, number_of, peer};
use steersman_application::client::ApiError;

impl SimulatedServers {
    /// Starts another server with its nodes, promotes it to voter once it has caught up, and returns its number.
    ///
    /// # Errors
    /// Fails if the group does not commit the change in time, for example because it has no majority. The new server is
    /// then crashed. The change may still take effect once the majority is back, so check [`Self::members`].
    pub async fn add_member(&self) -> Result<usize, ApiError> {
        let asked = self.best_informed(None)?;
        let number = self.add_server();
        self.start(number).await?;
        if let Err(error) = asked.member.add_voter(member_id(number), peer(number)).await {
            self.crash(number);
            return Err(ApiError::Unavailable(format!(
                "server {number} failed to join: {error}{}",
                self.quorum_note()
            )));
        }
        Ok(number)
    }

    /// Removes a server from the group, whether or not it is running, and then stops it. Its number is never reused.
    ///
    /// # Errors
    /// Fails if the server does not exist, if it is the last voter, or if the group does not commit the change in time.
    /// In the last case, the change may still take effect, so check [`Self::members`].
    pub async fn remove_member(&self, number: usize) -> Result<(), ApiError> {
        if number >= self.machines.lock().len() {
            return Err(ApiError::BadRequest(format!("there is no server {number}")));
        }
        let removed = self.best_informed(Some(number))?.member.remove_member(member_id(number)).await;
        removed.map_err(|error| {
            ApiError::Unavailable(format!("server {number} was not removed: {error}{}", self.quorum_note()))
        })?;
        self.crash(number);
        Ok(())
    }

    /// Returns the members' numbers according to the leader or, failing that, another running server.
    pub fn members(&self) -> Vec<usize> {
        self.best_informed(None).map(|server| members_of(&server)).unwrap_or_default()
    }

    fn quorum_note(&self) -> &'static str {
        match self.leader_with_majority() {
            Some(_) => "",
            None => ". No leader has a majority; the change may still take effect once one does",
        }
    }

    /// Returns the leader if it has a majority, or else the running server that reaches most others.
    fn best_informed(&self, except: Option<usize>) -> Result<Server, ApiError> {
        let leader = self.leader_with_majority();
        let others = self.network.running().into_iter().filter(|server| Some(server.number) != except);
        let best = others.max_by_key(|server| (Some(server.number) == leader, self.network.reach(server)));
        best.ok_or_else(|| ApiError::Unavailable("no other server is running".into()))
    }
}

pub(super) fn members_of(server: &Server) -> Vec<usize> {
    server.member.peers().into_keys().map(number_of).collect()
}
