/** @module-tag slow */
import { describeCrashes } from './crash-suite.ts'

describeCrashes('sqlite')
