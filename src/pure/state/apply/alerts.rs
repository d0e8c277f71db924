//! Raises and resolves the alerts that the leader detects.

use std::sync::Arc;

use swarmr_spec::Timestamp;

use super::Applied;
use crate::State;
use crate::command::Reply;
use crate::objects::alert::{Alert, AlertKey};

impl State {
    pub(super) fn change_alerts(
        &mut self,
        at: Timestamp,
        raised: Vec<Alert>,
        ended: Vec<AlertKey>,
    ) -> Applied {
        for key in ended {
            self.alerts.remove(&key);
        }
        for alert in raised {
            let alert = Alert {
                raised_at: at,
                ..alert
            };
            self.alerts.insert(alert.key(), Arc::new(alert));
        }
        Ok(Reply::Done)
    }
}
