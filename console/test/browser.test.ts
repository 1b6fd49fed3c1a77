/** The browser tests share one process, and therefore one Chromium. */

import './browser/identity.js';
import './browser/screens.js';
import './browser/editor.js';
import './browser/exploring.js';
import './browser/accessibility.js';
import './browser/navigation.js';
import './browser/reports.js';
import './browser/requests.js';
import './browser/erasures.js';
import './browser/spellings.js';
import './browser/health.js';
import './browser/readers.js';
import './browser/sessions.js';
import './browser/scale.js';
