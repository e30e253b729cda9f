// One file, so that the tests run one after the other in one browser.
import './explore.js';
import './query.js';
import './heatmap.js';
import './sql.js';
import './editors.js';
import './results.js';
import './deletes.js';
import './status.js';
import './tenants.js';
import './forms.js';
import './signin.js';
import './tokens.js';
import './maintenance.js';
import './alerts.js';
import './budget.js';
import './connection.js'; // The last one: it ends the node.
