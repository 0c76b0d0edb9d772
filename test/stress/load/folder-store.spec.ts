import { describeFolderStoreConformance } from '../../support/suites/folder-store-conformance.js';
import { LOAD } from '../../support/suites/selections.js';

describeFolderStoreConformance(LOAD);
