import { describeFolderStoreConformance } from '../../support/suites/folder-store-conformance.js';
import { WITHOUT_LOAD } from '../../support/suites/selections.js';

describeFolderStoreConformance(WITHOUT_LOAD);
