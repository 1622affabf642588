//! The commands of the new guides, as whole scripts. The suite `containers` replays `compose.sh`, `production.sh` and
//! `releases.sh`. The tutorial has the same commands as that of 8f744b65.

steersman_tests::replays!("4351f4f0": from_k3s when_something_is_lost);
