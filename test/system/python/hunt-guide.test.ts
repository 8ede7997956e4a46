/**
 * Runs the Django views and the command of docs/testing/hunt-for-races.md, before and after the fix that the page gives.
 * @module-tag slow
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { expect, it } from 'vitest'
import { root } from '#support/checkout'
import { project } from '../../../devtools/test/cli/hunt/project.ts'
import { readBlocks } from '../docs/blocks.ts'
import { python } from './python.ts'

const page = readFileSync(join(root, 'docs/testing/hunt-for-races.md'), 'utf8')
const views = readBlocks(page).find(({ info }) => info === 'python')?.text ?? ''
const command = /holdfast (hunt -- python manage\.py .*)/.exec(page)?.[1] ?? ''

/** The rest of the project, which the page leaves to the reader. */
const FILES = {
  'manage.py': `
import os
from django.core.management import execute_from_command_line
os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
execute_from_command_line()`,
  'settings.py': `
import os
from urllib.parse import urlparse
url = urlparse(os.environ["DATABASE_URL"])
SECRET_KEY, ROOT_URLCONF, INSTALLED_APPS = "for tests", "shop.urls", ["shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": url.path[1:],
                         "HOST": url.hostname, "PORT": url.port, "USER": url.username}}`,
  'shop/__init__.py': '',
  'shop/models.py': `
from django.db import models
class Account(models.Model):
    balance = models.IntegerField()
class Stock(models.Model):
    units = models.IntegerField()`,
  'shop/urls.py': `
from django.urls import path
from . import views
urlpatterns = [path("withdraw", views.withdraw), path("reserve", views.reserve)]`,
  'shop/tests/__init__.py': '',
  'shop/tests/test_payments.py': `
from django.test import TestCase
from shop.models import Account, Stock
class Payments(TestCase):
    def test_withdraw(self):
        Account.objects.create(pk=1, balance=100)
        self.assertEqual(self.client.post("/withdraw").status_code, 200)
    def test_reserve(self):
        Stock.objects.create(pk=1, units=5)
        self.assertEqual(self.client.post("/reserve").status_code, 200)`,
}
const IMPORTS = `
import threading
from django.db import transaction
from django.http import JsonResponse
from .models import Account, Stock
lock = threading.Lock()
`

async function hunt(code: string) {
  const { folder, run } = await project()
  mkdirSync(folder.file('shop/tests'), { recursive: true })
  for (const [file, text] of Object.entries({ ...FILES, 'shop/views.py': IMPORTS + code }))
    writeFileSync(folder.file(file), `${text}\n`)
  return run(command, { PATH: `${dirname(python)}${delimiter}${process.env.PATH}` })
}

it('finds the lost update in both views', async () => {
  const { code, out, all } = await hunt(views)
  expect(code, all).toBe(1)
  expect(out).toContain('balance is 70 instead of 40')
  expect(out).toContain('units is 4 instead of 3')
})

it('finds nothing once the views lock their rows inside atomic()', async () => {
  const fixed = views
    .replace('with lock:', 'with transaction.atomic():')
    .replaceAll('.objects.get(', '.objects.select_for_update(no_key=True).get(')
  const { code, out, all } = await hunt(fixed)
  expect(code, all).toBe(0)
  expect(out).toContain('2 routes searched without a finding')
})
